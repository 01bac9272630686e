// Package buildinfo reports the version of the executable.
package buildinfo

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"strings"
)

// Release builds set these with -ldflags -X. Other builds use Go's build information.
var release, revision string

// Version returns the version, or "dev" if it is unknown, and the commit.
func Version() (version, commit string) {
	version, commit = release, revision
	if info, ok := debug.ReadBuildInfo(); ok && version == "" {
		version, commit = fromBuildInfo(info)
	}
	return cmp.Or(version, "dev"), commit
}

// pseudoVersion matches the timestamp and commit hash at the end of a Go pseudo-version.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+|$)`)

// fromBuildInfo returns the version and commit that Go recorded; either may be empty. go install
// records only the module version, while a build in a clone also records the revision.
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
