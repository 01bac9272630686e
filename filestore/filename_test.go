//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/lease"
)

// awkward lists names that file systems conflate or treat specially.
var awkward = []string{"a", "A", ".", "..", "-", "~", "%2f", "%2F", "\\", ":", "*", "é", "e\u0301", "ß", "ss", "K", "\u212a", "日本", "con", "NUL", "nul", "aux.txt", "com1", "lpt0.a.b", "conin$", "com¹", "%6eul", "a.", "a:b", "longer-than-8.3", "longer~1.3", "~lock-00", "names"}

func TestAwkwardNamesOnDisk(t *testing.T) {
	s := newStore(t, t.TempDir())
	want := 0
	for _, name := range append(awkward, strings.Repeat("ä", lease.MaxName/2), strings.Repeat("a", lease.MaxName)) {
		if lease.CheckName(name) != nil {
			continue
		}
		want++
		st, err := s.Join(t.Context(), name, lease.Claim{ID: lease.NewID(), TTL: 1 << 40})
		if err != nil || st.State != lease.Held {
			t.Errorf("%q: %v, %v", name, st.State, err)
		}
	}
	for name, err := range s.Names(t.Context(), "") {
		q, inspectErr := s.Inspect(t.Context(), name)
		if err != nil || inspectErr != nil || len(q.Holders()) != 1 {
			t.Errorf("%q: %v, %v, %+v", name, err, inspectErr, q.Claims)
		}
		want--
	}
	if want != 0 {
		t.Errorf("%d names are missing", want)
	}
}
