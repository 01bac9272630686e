package main

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// Both are set where packages are built: -ldflags "-X main.release=1.2.3 -X main.revision=0123456789ab". Elsewhere they are empty, and
// Go's build information has them.
var release, revision string

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:         "version",
		Short:       "print the version and build information",
		Example:     "redlatch version --json",
		Annotations: map[string]string{exitCodes: "  0  always", unconfigured: "uses no configuration"},
		Args:        noArgs,
		RunE:        func(*cobra.Command, []string) error { return a.version() },
	}
}

func (a *app) version() error {
	version, commit := built()
	doc := struct {
		Schema  string   `json:"schema"`
		Version string   `json:"version"`
		Commit  string   `json:"commit,omitempty"`
		Go      string   `json:"go"`
		OS      string   `json:"os"`
		Arch    string   `json:"arch"`
		Stores  []string `json:"stores"`
	}{"redlatch.version/v1", version, commit, runtime.Version(), runtime.GOOS, runtime.GOARCH, []string{"redis", "redis+sentinel", "redis+cluster", "redlock", "etcd", "zk", "postgres", "file", "mem"}}
	if a.json {
		a.document(a.out, doc)
		return nil
	}
	from := doc.Go + " " + doc.OS + "/" + doc.Arch
	if doc.Commit != "" {
		from = doc.Commit + ", " + from
	}
	fmt.Fprintf(a.out, "redlatch %s (%s)\n", doc.Version, from)
	return nil
}

// built tells the version that this program was built from, or "dev", and its commit.
func built() (version, commit string) {
	version, commit = release, revision
	if info, ok := debug.ReadBuildInfo(); ok && version == "" {
		version, commit = origin(info)
	}
	return cmp.Or(version, "dev"), commit
}

// pseudoVersion is how Go names a commit that has no tag: its time and the start of its hash stand last.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+|$)`)

// origin tells the version and the commit that a program was built from; each is empty where Go did not record it. `go install` with a
// version records the module's, a build in a clone also what git says.
func origin(info *debug.BuildInfo) (version, commit string) {
	if info.Main.Version != "(devel)" {
		version = strings.TrimPrefix(info.Main.Version, "v")
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return version, s.Value[:min(12, len(s.Value))]
		}
	}
	if match := pseudoVersion.FindStringSubmatch(version); match != nil {
		commit = match[1]
	}
	return version, commit
}
