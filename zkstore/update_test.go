package zkstore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestStaleCacheIsNotTrusted(t *testing.T) {
	f := newFixture(t)
	a, b := f.open(), f.open()
	for range 3 {
		theirs, try, mine, next := claim(longTTL), claim(longTTL), claim(longTTL), claim(longTTL)
		try.NoWait = true
		lockAndUnlock(t, a)
		mustJoin(t, b, theirs, lease.Held)
		mustJoin(t, a, try, lease.Busy)

		mustLeave(t, b, theirs, lease.Held)
		mustJoin(t, a, mine, lease.Held)
		st := mustJoin(t, b, next, lease.Waiting)
		mustLeave(t, a, mine, lease.Held) // a's cache has no waiter
		awaitLock(t, b, next, st)
		mustLeave(t, a, mine, lease.Gone)
		mustLeave(t, b, next, lease.Held)
	}
}

// A poll that is batched with a write starts from the cache, which still shows the removed hold.
func TestCachedNodeBacksNoResponse(t *testing.T) {
	f := newFixture(t)
	s, c := f.open(), claim(longTTL)
	mustJoin(t, s, c, lease.Held)
	mustLeave(t, f.open(), c, lease.Held)
	poll := func(u *update) (lease.Standing, error) { return u.poll(c.ID, 0), nil }
	if st, err := s.do("n", &request{ctx: testContext(t), apply: poll, writes: true}); err != nil || st.State != lease.Gone {
		t.Errorf("poll = %v, %v; want gone", st.State, err)
	}
}

func TestBreakCoversRenewalDuringItsWrite(t *testing.T) {
	f := newFixture(t)
	holder, operator, c := f.open(), f.open(), claim(longTTL)
	held := mustJoin(t, holder, c, lease.Held)
	var err error
	var renewed time.Time
	delayWrite(t, operator, `"seal"`, func() {
		_, err = operator.Leave(testContext(t), "n", c.ID, held.Ticket, lease.Seal{For: 1, Victim: c.ID, By: "operator"})
	}, func() {
		time.Sleep(20 * time.Millisecond) // the network delay
		renewed = time.Now().Truncate(time.Millisecond)
		if out := renew(testContext(t), holder, c, held); out.State != lease.Held {
			t.Fatalf("Renew = %v, %v", out.State, out.Err)
		}
	})
	check(t, err)
	q := inspect(t, f.open())
	if early := renewed.Add(c.TTL).Sub(q.Now.Add(q.Seal().For)); early > 0 {
		t.Errorf("the seal ends %v before the broken lease", early)
	}
}

func TestForeignNodeIsReported(t *testing.T) {
	f := newFixture(t)
	s := f.open()
	lockAndUnlock(t, s)
	for name, data := range map[string]string{
		"plain":  "hello",
		"newer":  "redlatch-queue 2 x y z\n{}",
		"broken": "redlatch-queue 1 5\n{",
		"marker": "redlatch-queue 1 5\n" + `{"name":"marker","marker":"a/b"}`,
	} {
		_, err := f.raw.Create(f.Path(name), []byte(data), 0, zk.WorldACL(zk.PermAll))
		check(t, err)
		_, err = s.Join(testContext(t), name, claim(longTTL))
		if !isFault(err, driver.Misplaced) || !strings.Contains(err.Error(), f.Path(name)) || errors.Is(err, lease.ErrNewer) != (name == "newer") {
			t.Errorf("%s: error = %v", name, err)
		}
	}
}
