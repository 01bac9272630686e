package config

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func TestLockPatternsKeepTheirOrderInEverySpelling(t *testing.T) {
	for _, text := range []string{
		"[locks.'z*']\nttl = 5\n[defaults]\nttl = 5\n[locks.\"a.b\"]\n[locks.m]",
		"[locks]\n'z*'.ttl = 5\n'a.b' = {ttl = 5}\n'z*'.wait = 5\nm.ttl = 5",
		"locks.'z*'.ttl = 5\nlocks.\"a\\u002eb\" = {}\n# locks.x = {}\n[locks.m]",
		"locks = {'z*' = {ttl = 5}, 'a.b'.ttl = 5, m = {}}\n[profile.p.locks.x]",
		"locks = { # rules\n  'z*' = {}, # the first\n  'a.b' = {},\n  m = {},\n}",
	} {
		if _, err := decode([]byte(text)); err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if got, want := lockPatterns([]byte(text)), []string{"z*", "a.b", "m"}; !slices.Equal(got, want) {
			t.Errorf("%q has the patterns %q, want %q", text, got, want)
		}
	}
}

func TestLargestDocumentsNeedLittleMemory(t *testing.T) {
	const room = maxSize - 8
	var keys strings.Builder
	for i := 0; keys.Len() < room/2; i++ {
		fmt.Fprintf(&keys, "%x=1\n", i)
	}
	for title, text := range map[string]string{
		"a dotted key":         strings.Repeat("a.", room/2) + "a=1",
		"a table":              "[" + strings.Repeat("a.", room/2) + "a]",
		"arrays":               "a=" + strings.Repeat("[", room/2) + strings.Repeat("]", room/2),
		"inline tables":        strings.Repeat("a={", room/4) + strings.Repeat("}", room/4),
		"keys in a deep table": "[" + strings.Repeat("a.", room/4-4) + "a]\n" + keys.String(),
	} {
		if len(text) > maxSize {
			t.Fatalf("%s: the document exceeds the limit", title)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if _, err := decode([]byte(text)); err == nil {
			lockPatterns([]byte(text))
		}
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 128<<20 {
			t.Errorf("%s: %d MiB were allocated", title, allocated>>20)
		}
	}
}

func TestOversizedDocumentIsRejected(t *testing.T) {
	comment := strings.Repeat("#", maxSize)
	if _, err := decode([]byte(comment)); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	if _, err := decode([]byte(comment + "#")); err == nil || !strings.Contains(err.Error(), "limit of 64 KiB") {
		t.Errorf("above the limit: %v", err)
	}
}
