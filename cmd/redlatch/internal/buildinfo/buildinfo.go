// Package buildinfo reports the version of the executable.
package buildinfo

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"strings"
)

// Both are set where packages are built: -ldflags -X. Elsewhere they are empty, and
// Go's build information has them.
var release, revision string

// Version tells the version that this program was built from, or "dev", and its commit.
func Version() (version, commit string) {
	version, commit = release, revision
	if info, ok := debug.ReadBuildInfo(); ok && version == "" {
		version, commit = fromBuildInfo(info)
	}
	return cmp.Or(version, "dev"), commit
}

// pseudoVersion is how Go names a commit that has no tag: its time and the start of its hash stand last.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+|$)`)

// fromBuildInfo tells the version and the commit that a program was built from; each is empty where Go did not record it. `go install` with a
// version records the module's, a build in a clone also what git says.
func fromBuildInfo(info *debug.BuildInfo) (version, commit string) {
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
