package checkup

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/zkstore"
)

func TestUnverifiedChecksAreNotOK(t *testing.T) {
	redis := func(change func(*Facts)) []Finding {
		f := healthy()
		change(f)
		return Redis(f)
	}
	interrupted := redis(func(f *Facts) { f.Clock, f.ClockErr = f.Clock[:1], errSilent })
	for _, c := range []struct {
		found []Finding
		check string
		want  Result
	}{
		{redis(func(f *Facts) { f.setInfo("connected_slaves", "1"); f.SentinelsErr = errSilent }), "sentinel", Unknown},
		{interrupted, "clock", Unknown},
		{interrupted, "rtt", Unknown},
		{Sentinels([]SentinelStatus{{Name: "s"}}, Requirements{TTL: time.Minute}), "fail-over", Unknown},
		{Machine(Host{Synced: true, Err: errSilent}), "host-clock", Unknown},
		{Postgres(&Database{HiddenLag: harmlessLag + 1}), "transactions", Unknown},
		{Postgres(&Database{Standby: true}), "fail-over", Unknown},
		{Postgres(&Database{Synchronous: "*"}), "fail-over", Fail},
		{Postgres(&Database{Fsync: true, Unlogged: true}), "durability", Warn},
	} {
		if got := findingOf(t, c.found, c.check); got.Result != c.want {
			t.Errorf("got %+v, want %s", got, c.want)
		}
	}
}

func TestSessionMustFitTTL(t *testing.T) {
	status := zkstore.Status{Session: 20 * time.Second, MaxTTL: 16 * time.Second}
	for ttl, want := range map[time.Duration]Result{16 * time.Second: OK, 17 * time.Second: Fail} {
		if got := checkSession(status, ttl); got.Result != want {
			t.Errorf("TTL %v: got %+v, want %s", ttl, got, want)
		}
	}
}
