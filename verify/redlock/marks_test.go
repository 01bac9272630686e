package redlock

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/quorum"
)

// A mark whose window exceeds the longest TTL is a short lease and then a seal. The lease must not
// replace the seal's entry in the list of names.
func TestSealedMarkIsListedForItsWholeWindow(t *testing.T) {
	const list, window = "lock:{\x04names}s", 24 * time.Hour
	all := servers(t, 3)
	l := locker(t, all, quorum.Options{NodeTimeout: servertest.Patience, LongestTTL: time.Hour})
	mark := func(name string, window time.Duration) {
		t.Helper()
		if first, err := once.Mark(t.Context(), l, name, once.Every(window)); !first || err != nil {
			t.Fatalf("Mark(%q) = %v, %v", name, first, err)
		}
	}
	mark("first", window) // a process lists its first name without a delay
	mark("long", window)
	mark("short", window/48) // is listed in the background, after any earlier lease

	// The marks share a band, so their scores differ as their expiries do.
	score := func(s *servertest.RedisServer, name string) (float64, bool) {
		text, _ := s.Do("ZSCORE", list, name)
		digits, _ := text.(string)
		ms, err := strconv.ParseFloat(digits, 64)
		return ms, err == nil
	}
	servertest.Eventually(t, servertest.Patience, "the long mark to be listed for longer than the short one", func() bool {
		return slices.ContainsFunc(all, func(s *servertest.RedisServer) bool {
			short, hasShort := score(s, "short")
			long, hasLong := score(s, "long")
			return hasShort && hasLong && long-short > float64(window.Milliseconds()/2)
		})
	})
}
