package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestFromBuildInfo(t *testing.T) {
	const hash = "cce07802498db7a58204453faa7608e2d9ee92ed"
	for name, test := range map[string]struct {
		module, revision string
		version, commit  string
	}{
		"go install of a branch":            {"v0.0.0-20261221061820-cce07802498d", "", "0.0.0-20261221061820-cce07802498d", "cce07802498d"},
		"go install of a branch with a tag": {"v1.2.4-0.20261221061820-cce07802498d", "", "1.2.4-0.20261221061820-cce07802498d", "cce07802498d"},
		"go install of a release":           {"v1.2.3", "", "1.2.3", ""},
		"a clone":                           {"v0.0.0-20261221061820-cce07802498d", hash, "0.0.0-20261221061820-cce07802498d", "cce07802498d"},
		"a clone with changes":              {"v0.0.0-20261221061820-cce07802498d+dirty", hash, "0.0.0-20261221061820-cce07802498d+dirty", "cce07802498d"},
		"a clone at a release":              {"v1.2.3", hash, "1.2.3", "cce07802498d"},
		"a clone without VCS stamping":      {"(devel)", "", "", ""},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: test.module}}
		if test.revision != "" {
			info.Settings = []debug.BuildSetting{{Key: "vcs", Value: "git"}, {Key: "vcs.revision", Value: test.revision}}
		}
		if version, commit := fromBuildInfo(info); version != test.version || commit != test.commit {
			t.Errorf("%s: %q of %q, want %q of %q", name, version, commit, test.version, test.commit)
		}
	}
}
