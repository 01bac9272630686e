package checkup

import (
	"fmt"
	"slices"
	"strings"
)

// version holds a major, minor and patch number.
type version [3]int

func parseVersion(s string) (v version, known bool) {
	n, err := fmt.Sscanf(s, "%d.%d.%d", &v[0], &v[1], &v[2])
	return v, err == nil && n == len(v)
}

func (v version) String() string { return fmt.Sprintf("%d.%d.%d", v[0], v[1], v[2]) }

func (v version) before(w version) bool { return slices.Compare(v[:], w[:]) < 0 }

// kind returns the server's product name and version. Compatible servers also report a
// redis_version, so their own fields take precedence.
func kind(f fields) (name, version string) {
	for _, k := range []struct{ field, name string }{
		{"valkey_version", valkey}, {"dragonfly_version", "Dragonfly"}, {"garnet_version", garnet}, {"keydb_version", "KeyDB"},
		{"kvrocks_version", "Kvrocks"},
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
	garnet    = "Garnet"
)

// A vulnerability is a known security defect in some server versions.
type vulnerability struct {
	id, allows string
	fixed      map[string][]version // by product: each branch's first fixed version; the last covers later branches
}

// vulnerabilities lists only defects in scripting, which any user who can lock could exploit.
var vulnerabilities = []vulnerability{
	{"CVE-2025-49844", "a script can run arbitrary code on the server's host", map[string][]version{
		redisName: {{6, 2, 20}, {7, 2, 11}, {7, 4, 6}, {8, 0, 4}, {8, 2, 2}},
		valkey:    {{7, 2, 11}, {8, 0, 6}, {8, 1, 4}},
	}},
	{"CVE-2022-24735", "a script can run commands as other users", map[string][]version{redisName: {{6, 2, 7}, {7, 0, 0}}}},
}

// in reports whether v is affected, and returns the nearest fixed version.
func (h vulnerability) in(kind string, v version) (fixed version, is bool) {
	good := h.fixed[kind]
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

// oldest is the first Redis version that lets a script write after calling TIME.
var oldest = version{5, 0, 0}

func checkVersion(f *Facts) Finding {
	if f.Info == nil {
		return f.missingInfo("which version it is")
	}
	name, text := kind(f.Info)
	v, known := parseVersion(text)
	switch {
	case !known:
		return unknown("", "%s reports an unrecognized version %q", name, text)
	case name == redisName && v.before(oldest) && !f.Requirements.Plain:
		return fail("upgrade, or use ?plain=true", "%s %s: locking with scripts requires %v", name, text, oldest)
	case name != redisName && name != valkey:
		return unknown("", "%s %s: redlatch is not tested on this server", name, text)
	}
	var has []string
	var fixed version
	for _, h := range vulnerabilities {
		if good, is := h.in(name, v); is {
			has = append(has, h.id+" ("+h.allows+")")
			if fixed.before(good) {
				fixed = good
			}
		}
	}
	if len(has) > 0 {
		return warn(fmt.Sprintf("upgrade to %v or later, or check whether your distribution has backported the fix", fixed), "%s %s has %s", name, text, strings.Join(has, ", "))
	}
	return ok("%s %s", name, text)
}
