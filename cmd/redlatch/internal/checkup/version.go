package checkup

import (
	"fmt"
	"slices"
	"strings"
)

// version is what a server's version begins with.
type version [3]int

func parseVersion(s string) (v version, known bool) {
	n, err := fmt.Sscanf(s, "%d.%d.%d", &v[0], &v[1], &v[2])
	return v, err == nil && n == len(v)
}

func (v version) String() string { return fmt.Sprintf("%d.%d.%d", v[0], v[1], v[2]) }

func (v version) before(w version) bool { return slices.Compare(v[:], w[:]) < 0 }

// kind is what the server calls itself, and under which number. Who imitates Redis gives the
// version of Redis that it imitates too.
func kind(f fields) (name, version string) {
	for _, k := range []struct{ field, name string }{
		{"valkey_version", valkey}, {"dragonfly_version", "Dragonfly"}, {"garnet_version", "Garnet"}, {"keydb_version", "KeyDB"},
	} {
		if v, is := f[k.field]; is {
			return k.name, v
		}
	}
	return redisName, f["redis_version"]
}

const (
	redisName = "Redis"
	valkey    = "Valkey"
)

// hole is something that is known of versions of a server.
type hole struct {
	id, allows string
	repaired   map[string][]version // by the kind of server: the first good one of each branch, the last for all above
}

// The holes that are about scripts, which is what a user who may lock may send.
var holes = []hole{
	{"CVE-2025-49844", "who may send a script may run anything on the server's host", map[string][]version{
		redisName: {{6, 2, 20}, {7, 2, 11}, {7, 4, 6}, {8, 0, 4}, {8, 2, 2}},
		valkey:    {{7, 2, 11}, {8, 0, 6}, {8, 1, 4}},
	}},
	{"CVE-2022-24735", "who may send a script may run commands as other users", map[string][]version{redisName: {{6, 2, 7}, {7, 0, 0}}}},
}

// in reports whether that version has the hole, and which one near it has not.
func (h hole) in(kind string, v version) (repaired version, is bool) {
	good := h.repaired[kind]
	if len(good) == 0 || !v.before(good[len(good)-1]) {
		return version{}, false
	}
	for _, g := range good {
		if g[0] == v[0] && g[1] == v[1] {
			return g, v.before(g)
		}
	}
	return good[slices.IndexFunc(good, v.before)], true
}

// oldest is the first Redis that lets a script write after it has asked for the time.
var oldest = version{5, 0, 0}

func checkVersion(f *Facts) Finding {
	if f.Info == nil {
		return f.untold("which version it is")
	}
	name, text := kind(f.Info)
	v, known := parseVersion(text)
	switch {
	case !known:
		return unknown("", "%s calls its version %q", name, text)
	case name == redisName && v.before(oldest) && !f.Requirements.Plain:
		return fail("upgrade, or use ?plain=true", "%s %s: its scripts cannot keep locks, which takes %v", name, text, oldest)
	case name != redisName && name != valkey:
		return unknown("", "%s %s: redlatch is not tried on it", name, text)
	}
	var has []string
	var repaired version
	for _, h := range holes {
		if good, is := h.in(name, v); is {
			has = append(has, h.id+" ("+h.allows+")")
			if repaired.before(good) {
				repaired = good
			}
		}
	}
	if len(has) > 0 {
		return warn(fmt.Sprintf("upgrade to %v or later, or see whether its distributor has repaired it", repaired), "%s %s has %s", name, text, strings.Join(has, ", "))
	}
	return ok("%s %s", name, text)
}
