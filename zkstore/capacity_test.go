package zkstore

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

var largeReader = lease.Claim{Mode: lease.Shared, TTL: longTTL, Owner: lease.Owner{Note: strings.Repeat("x", 900)}}

func TestFullNodeCanBeReleased(t *testing.T) {
	f := newFixture(t)
	a, b, writer := f.open(), f.open(), claim(longTTL)
	mustJoin(t, a, writer, lease.Held)
	_, outcomes := joinAll(t, b, 1000, largeReader)
	queued := 0
	for _, out := range outcomes {
		if out.Err == nil {
			queued++
		} else if !isFault(out.Err, driver.Refused) {
			t.Fatal(out.Err)
		}
	}
	if queued < 750 || queued == len(outcomes) {
		t.Fatalf("%d readers were queued, want most but not all", queued)
	}
	mustLeave(t, a, writer, lease.Held)
	if granted := len(inspect(t, a).Holders()); granted != queued {
		t.Errorf("%d of %d readers were granted", granted, queued)
	}
}

func TestNodeFilledByOlderReleaseCanBeReleased(t *testing.T) {
	f := newFixture(t)
	s, writer := f.open(), claim(longTTL)
	mustJoin(t, s, writer, lease.Held)
	sess, err := s.currentSession()
	check(t, err)
	n, err := sess.read(f.Path("n"), "n")
	check(t, err)
	n.settle(n.Queue.Now, nil, "", nil)
	add := func() {
		c := largeReader
		c.ID = lease.NewID()
		_, err := n.Queue.Join(c, n.Queue.Now)
		check(t, err)
		n.Bound[c.ID] = []string{sess.id}
	}
	before := len(n.encode(false))
	add()
	after := len(n.encode(false))
	for range (maxBody - after) / (after - before) {
		add()
	}
	_, err = f.raw.Set(n.path, n.withHeader(n.encode(false)), -1)
	check(t, err)

	mustLeave(t, s, writer, lease.Held)
	if granted, queued := len(inspect(t, s).Holders()), len(n.Queue.Waiters()); granted < queued*9/10 {
		t.Errorf("%d of %d readers were granted", granted, queued)
	}
}
