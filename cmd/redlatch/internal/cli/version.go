package cli

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/buildinfo"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
)

func versionCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:         "version",
		Short:       "print the version and build information",
		Example:     "redlatch version --json",
		Long:        "Print the version of redlatch, and the Go version and platform that it was\nbuilt for.",
		Annotations: map[string]string{help.ExitCodesKey: "  0  always", app.NoConfigKey: "uses no configuration"},
		Args:        flags.NoArgs,
		RunE:        func(*cobra.Command, []string) error { return printVersion(a) },
	}
}

func printVersion(a *app.App) error {
	version, commit := buildinfo.Version()
	doc := struct {
		Schema  string   `json:"schema"`
		Version string   `json:"version"`
		Commit  string   `json:"commit,omitempty"`
		Go      string   `json:"go"`
		OS      string   `json:"os"`
		Arch    string   `json:"arch"`
		Stores  []string `json:"stores"`
	}{
		Schema: "redlatch.version/v1", Version: version, Commit: commit, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH,
		Stores: []string{"redis", "redis+sentinel", "redis+cluster", "redlock", "etcd", "zk", "postgres", "mysql", "file", "mem"},
	}
	if a.JSON {
		a.PrintJSON(a.Stdout, doc)
		return nil
	}
	from := doc.Go + " " + doc.OS + "/" + doc.Arch
	if doc.Commit != "" {
		from = doc.Commit + ", " + from
	}
	fmt.Fprintf(a.Stdout, "redlatch %s (%s)\n", doc.Version, from)
	return nil
}
