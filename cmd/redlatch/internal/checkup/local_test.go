package checkup

import (
	"math"
	"strings"
	"testing"
)

func TestDirectories(t *testing.T) {
	for what, c := range map[string]struct {
		change func(f *Files)
		check  string
		want   Result
		reason string
	}{
		"healthy":             {func(f *Files) {}, "file-system", OK, "ext4"},
		"open fails":          {func(f *Files) { f.Open = errSilent }, "directory", Fail, "silent"},
		"overlay":             {func(f *Files) { f.System.kind = overlay }, "file-system", Warn, "this container only"},
		"unknown type":        {func(f *Files) { f.System.kind = "" }, "file-system", Unknown, "unrecognized"},
		"statfs fails":        {func(f *Files) { f.System.err = errSilent }, "file-system", Unknown, "silent"},
		"free space unknown":  {func(f *Files) { f.System.err = errSilent }, "room", Unknown, "silent"},
		"on a disk":           {func(f *Files) {}, "durability", OK, "survive a reboot"},
		"in memory":           {func(f *Files) { f.SealSystem.kind = "tmpfs" }, "durability", Warn, "/d is on volatile storage"},
		"seals on a disk":     {func(f *Files) { f.System.kind, f.SealDir = "tmpfs", "/s" }, "durability", OK, "kept in /s"},
		"seals are read-only": {func(f *Files) { f.SealDir, f.SealSystem.readOnly = "/s", true }, "durability", Warn, "/s is read-only"},
		"enough space":        {func(f *Files) {}, "room", OK, "64.0 MiB"},
		"low space":           {func(f *Files) { f.System.bytes = 2 << 20 }, "room", Warn, "2.0 MiB"},
		"no space":            {func(f *Files) { f.System.bytes = 1 << 10 }, "room", Fail, "1 KiB"},
		"few files":           {func(f *Files) { f.System.files = 100 }, "room", Warn, "100 files"},
		"no files":            {func(f *Files) { f.System.files = 0 }, "room", Fail, "0 files"},
		"boot ID":             {func(f *Files) {}, "boot", OK, "b:"},
		"no boot ID":          {func(f *Files) { f.Boot = "" }, "boot", OK, "wall clock"},
		"trial lock fails":    {func(f *Files) { f.Trial = errSilent }, "lock", Fail, "silent"},
	} {
		f := &Files{Dir: "/d", System: fileSystem{kind: "ext4", bytes: 64 << 20, files: math.MaxUint64}, Boot: "b"}
		f.SealDir, f.SealSystem = f.Dir, f.System
		c.change(f)
		if got := findingOf(t, Directory(f), c.check); got.Result != c.want || !strings.Contains(got.Reason, c.reason) {
			t.Errorf("%s: %+v, want %s and %q", what, got, c.want, c.reason)
		}
	}
}

func TestHostClock(t *testing.T) {
	for _, c := range []struct {
		host   Host
		reason string
		fix    bool
	}{
		{Host{Daemon: "chrony"}, "chrony", false},
		{Host{Daemon: timesyncd}, "steps", true},
		{Host{Synced: true}, "kernel", false},
		{Host{}, "no time synchronization", true},
	} {
		if got := findingOf(t, Machine(c.host), "host-clock"); got.Result != OK || !strings.Contains(got.Reason, c.reason) || (got.Fix != "") != c.fix {
			t.Errorf("%+v: %+v, want %q", c.host, got, c.reason)
		}
	}
	Machine(GatherHost())
}

func TestFixedVersions(t *testing.T) {
	for _, c := range []struct {
		kind    string
		version version
		want    version // zero if not affected
	}{
		{redisName, version{6, 2, 19}, version{6, 2, 20}},
		{redisName, version{6, 2, 20}, version{}},
		{redisName, version{7, 0, 15}, version{7, 2, 11}},
		{redisName, version{7, 4, 5}, version{7, 4, 6}},
		{redisName, version{7, 4, 6}, version{}},
		{redisName, version{8, 2, 1}, version{8, 2, 2}},
		{redisName, version{8, 4, 0}, version{}},
		{valkey, version{7, 2, 10}, version{7, 2, 11}},
		{valkey, version{8, 0, 6}, version{}},
		{valkey, version{9, 0, 0}, version{}},
		{"Dragonfly", version{1, 0, 0}, version{}},
	} {
		if got, is := vulnerabilities[0].in(c.kind, c.version); got != c.want && is || is != (c.want != version{}) {
			t.Errorf("%s %v: %v, %v, want %v", c.kind, c.version, got, is, c.want)
		}
	}
}
