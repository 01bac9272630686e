//go:build unix

package e2e

import (
	"strings"
	"testing"
)

func TestPatternIsRejected(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	acquired(t, store, "--ttl", longTTL, "nightly/report")
	for _, line := range []string{
		"wait --timeout 0s", "wait --timeout 0s --shared", "is-held", "who", "break --yes --reason r", "resign", "hold --end", "pause --for 1h", "resume",
		"history", "history --forget", "audit", "once --per day --status", "once --per day --reset --yes",
	} {
		for _, pattern := range []string{"nightly/*", "idle/*", "night*", "nightly/repor?", "nightly/[a-z]eport"} {
			p := start(t, store, append(strings.Fields(line), pattern)...)
			if p.code() != codeUsage || !strings.Contains(p.err.String(), "wildcards are not supported") {
				t.Errorf("%s %s: exit code %d, stderr %q", line, pattern, p.code(), p.err.String())
			}
		}
	}
	log := t.TempDir() + "/audit"
	start(t, store, "pause", "--all", "--for", "1h", "--audit-log", log).want(0)
	start(t, store, "audit", "nightly/*").want(codeUsage)
	start(t, store, "audit", "nightly/*", "--audit-log", log).want(codeUsage)
	start(t, store, "wait", "--timeout", "0s", "night*/").want(codeUsage)
	wantContains(t, start(t, store, "wait", "--timeout", "1m", "nightly").want(0).err.String(), suggestion(store, "wait", "nightly/"))
}

func TestNameThatLooksLikePatternIsUsable(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	acquired(t, store, "--ttl", longTTL, "cache/1")
	token := acquired(t, store, "--ttl", longTTL, "cache/*")
	start(t, store, "is-held", "cache/*").want(0)
	p := start(t, store, "wait", "--timeout", "10m", "cache/*")
	p.waitFor(&p.err, "waiting for cache/*")
	start(t, store, "release", "cache/*", token).want(0)
	p.want(0)
	wantContains(t, start(t, store, "is-held", "cache/*").want(codeUsage).err.String(), "--literal")
	start(t, store, "is-held", "--literal", "cache/*").want(codeFree).wantSilent()
	start(t, store, "wait", "--timeout", "1m", "page?id=*").want(0)

	start(t, store, "run", "--history", "cache/*", "true").want(0)
	start(t, store, "is-held", "cache/*").want(codeFree)
	wantContains(t, start(t, store, "history", "--forget", "cache/*").want(0).err.String(), "deleted")
	wantContains(t, start(t, store, "audit", "cache/*").want(0).out.String(), "forget")
}
