//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// An uncontended acquire and release.
func BenchmarkLockUnlock(b *testing.B) { lockUnlock(b, 0) }

// The same with 1,000 tombstones from recently abandoned attempts.
func BenchmarkLockUnlockAfterTries(b *testing.B) { lockUnlock(b, 1000) }

func lockUnlock(b *testing.B, tries int) {
	s, err := New(b.TempDir(), Options{})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	for range tries {
		if _, err := s.Leave(b.Context(), "n", lease.NewID(), 0, lease.Seal{}); err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		c := claim(time.Minute)
		if st, err := s.Join(b.Context(), "n", c); err != nil || st.State != lease.Held {
			b.Fatal(st.State, err)
		}
		if _, err := s.Leave(b.Context(), "n", c.ID, 0, lease.Seal{}); err != nil {
			b.Fatal(err)
		}
	}
}

// The overhead for a process that opens the store for a single lock, as the command does.
func BenchmarkOpenClose(b *testing.B) {
	dir := b.TempDir()
	for b.Loop() {
		s, err := New(dir, Options{})
		if err != nil {
			b.Fatal(err)
		}
		s.Close()
	}
}
