//go:build unix

package cases

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

func TestTK02ForeignValueIsAnotherHolder(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l := p.process(t, "a")
	for i, value := range []string{
		"\xec\xec", "42", `{"owner":"x","pid":7}`, "", "\x1b[2J", "x.1.2.", ".", "....", strings.Repeat("v", 1<<16),
		"2f1c7c3e-6c1d-4a53-9a3f-6a5a7a1f0b2c", forged() + "\x00", strings.ToUpper(forged()[:22]), "Infinity", "-1",
	} {
		name := fmt.Sprint("tk02-", i)
		p.do(t, "SET", "lock:"+name, value, "PX", "60000")
		_, err := l.TryLock(t.Context(), name, redlatch.Options{})
		mustBe(t, err, redlatch.ErrHeld)
		for _, c := range []byte(err.Error()) {
			if c < ' ' || c == 0x7f || c >= 0x80 {
				t.Errorf("%q: the message has %q in it: %q", value, c, err)
				break
			}
		}
		if len(value) > 8 && strings.Contains(err.Error(), value) {
			t.Errorf("the message contains the entire foreign token: %v", err)
		}
		_, err = l.Lock(t.Context(), name, redlatch.Options{MaxAttempts: 1})
		mustBe(t, err, redlatch.ErrHeld)
		q, err := l.Inspect(t.Context(), name)
		if err != nil || len(q.Holders()) != 1 || q.Holders()[0].ID != "" || q.Holders()[0].Foreign != cmp.Or(value, `""`) {
			t.Errorf("%.80q: inspect: %.200v, %v", value, q, err)
		}
		mustBe(t, l.Release(t.Context(), name, forged()), redlatch.ErrHeld)
		_, err = l.Break(t.Context(), name, redlatch.BreakOptions{Now: true})
		mustBe(t, err, redlatch.ErrConflict)
		if v, exists := p.value(t, name), p.do(t, "EXISTS", "lock:"+name); v != value || exists != int64(1) {
			t.Errorf("%.80q is %.80q now", value, v)
		}
		// The lock is free once the other client deletes its key.
		p.do(t, "DEL", "lock:"+name)
		mustUnlock(t, mustLock(t, l, name, redlatch.Options{}))
	}
}

// idsPerChild is the number of IDs that each child generates.
const idsPerChild = 1000

func TestTK04ProcessesGenerateDistinctIDs(t *testing.T) {
	t.Parallel()
	seen := make(map[string]int, 4*idsPerChild)
	var children []*child
	for range 4 {
		children = append(children, start(t, childTask{Do: "draw"}))
	}
	for i, c := range children {
		for range idsPerChild {
			id := c.expect("")
			if other, ok := seen[id]; ok || len(id) != 22 {
				t.Fatalf("processes %d and %d both generated %q", other, i, id)
			}
			seen[id] = i
		}
	}
}

func TestTK05EqualOwnersAreDifferentHolders(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		same := redlatch.Config{Owner: redlatch.Owner{Name: "x", Host: "h", PID: 1, Command: "c"}, OnUnavailable: redlatch.Wait}
		a, b := locker(t, p.store(t), same), locker(t, p.store(t), same)
		held := mustLock(t, a, "tk05", redlatch.Options{TTL: long})
		for _, l := range []*redlatch.Locker{a, b} {
			_, err := l.TryLock(t.Context(), "tk05", redlatch.Options{})
			mustBe(t, err, redlatch.ErrHeld)
		}
		if token, err := lease.ParseToken(held.Token()); err != nil || token.String() != held.Token() {
			t.Errorf("ParseToken(%q) = %v, %v", held.Token(), token, err)
		}
		mustUnlock(t, held)
		again := mustLock(t, a, "tk05", redlatch.Options{TTL: long})
		if again.Token() == held.Token() || claimID(again) == claimID(held) {
			t.Error("two holds have the same token")
		}
		mustBe(t, held.Unlock(), redlatch.ErrNotHeld)
		if !again.Valid() {
			t.Error("releasing the old hold ended the new one")
		}
		mustUnlock(t, again)
	})
}

func TestTK01MalformedTokensAreRejected(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l := p.process(t, "a")
	held := mustLock(t, l, "tk01", redlatch.Options{TTL: long})
	good := held.Token()
	odd := []string{
		"", "x", "\x00", "\xff", good + "\x00", good + "\r\n", good + "\xff", " " + good, good + " ", `"` + good + `"`,
		good[:21] + "\x00" + good[22:], strings.Repeat("a", 1<<20), good[:22], good[:24],
	}
	m := watch(t, p.server)
	for _, token := range odd {
		mustBe(t, l.Release(t.Context(), "tk01-odd", token), redlatch.ErrInvalid)
		_, err := l.Resume(t.Context(), "tk01-odd", token, redlatch.Options{})
		mustBe(t, err, redlatch.ErrInvalid)
	}
	if sent := m.seen("tk01-odd"); len(sent) > 0 {
		t.Errorf("sent: %.200q", sent)
	}
	mustUnlock(t, held)
}
