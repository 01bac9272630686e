package lease

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func at(d time.Duration) Instant { return Instant(time.Hour) + Instant(d) }

const tenSeconds = 10 * time.Second

func TestTrustCountsFromWhenTheCallWasSent(t *testing.T) {
	k := Keep(Terms{TTL: tenSeconds}, at(0), tenSeconds)
	end := at(tenSeconds - Drift(tenSeconds))
	if k.Until() != end {
		t.Errorf("trust ends after %v", k.Until().Sub(at(0)))
	}
	k.Sent(at(3 * time.Second))
	o := k.Renewed(at(8*time.Second), at(3*time.Second), tenSeconds) // a slow reply
	if want := end.Add(3 * time.Second); o.Until != want {
		t.Errorf("after a renewal sent at 3s and acknowledged at 8s, trust ends at %v, want %v", o.Until.Sub(at(0)), want.Sub(at(0)))
	}
}

func TestDrift(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{
		10 * time.Second:      102 * time.Millisecond,
		10 * time.Millisecond: 2100 * time.Microsecond,
	} {
		if got := Drift(ttl); got != want {
			t.Errorf("the drift of %v is %v, want %v", ttl, got, want)
		}
	}
	k := Keep(Terms{TTL: tenSeconds, Drift: time.Second}, at(0), tenSeconds)
	if want := at(tenSeconds - Drift(tenSeconds) - time.Second); k.Until() != want {
		t.Errorf("with a drift of 1s more trust ends %v later than it should", k.Until().Sub(want))
	}
}

func TestLossReasons(t *testing.T) {
	down := errors.New("connection refused")
	terms := Terms{TTL: tenSeconds}
	tests := []struct {
		says      string
		terms     Terms
		runScript func(k *Keeper)
		at        time.Duration // time of the final Tick
		want      string        // the loss, or "" for none
	}{
		{"nothing yet", terms, func(*Keeper) {}, 5 * time.Second, ""},
		{"not renewed", terms, func(*Keeper) {}, 9900 * time.Millisecond, "the lease expired without a renewal, 9.9s after the lock was acquired"},
		{"no response", terms, func(k *Keeper) {
			k.Failed(at(4*time.Second), at(3*time.Second), down)
			k.Failed(at(6*time.Second), at(5*time.Second), down)
		}, 9900 * time.Millisecond, "no renewal for 9.9s: connection refused"},
		{"a failure, then a success", terms, func(k *Keeper) {
			k.Failed(at(4*time.Second), at(3*time.Second), down)
			k.Renewed(at(6*time.Second), at(5*time.Second), tenSeconds)
		}, 14900 * time.Millisecond, "the lease expired without a renewal, 14.9s after the lock was acquired"},
		{"an old failure comes after a new success", terms, func(k *Keeper) {
			k.Renewed(at(6*time.Second), at(5*time.Second), tenSeconds)
			k.Failed(at(7*time.Second), at(3*time.Second), down)
		}, 14900 * time.Millisecond, "the lease expired without a renewal, 14.9s after the lock was acquired"},
		{"an old success comes after a new failure", terms, func(k *Keeper) {
			k.Renewed(at(2*time.Second), at(2*time.Second), tenSeconds)
			k.Failed(at(6*time.Second), at(5*time.Second), down)
			k.Renewed(at(7*time.Second), at(1*time.Second), tenSeconds)
		}, 11900 * time.Millisecond, "no renewal for 9.9s: connection refused"},
		{"reported by the store", terms, func(k *Keeper) { k.Gone(at(3*time.Second), Loss{Why: Taken, By: "bob"}) },
			4 * time.Second, "taken by bob"},
		{"reported by the store after expiry", terms, func(k *Keeper) { k.Gone(at(12*time.Second), Loss{Why: Taken, By: "bob"}) },
			12 * time.Second, "the lease expired without a renewal, 12s after the lock was acquired"},
		{"an operator", terms, func(k *Keeper) {
			k.Gone(at(3*time.Second), Loss{Why: Broken, By: "ops\x1b[2J", Reason: "it\nhangs"})
		}, 4 * time.Second, `broken by ops\x1b[2J: it\nhangs`},
		{"held for too long", Terms{TTL: tenSeconds, MaxHold: 5 * time.Second}, func(*Keeper) {},
			5 * time.Second, "reached the maximum hold time of 5s"},
		{"MaxHold before expiry, detected after both", Terms{TTL: tenSeconds, MaxHold: 5 * time.Second}, func(*Keeper) {},
			time.Minute, "reached the maximum hold time of 5s"},
		{"expiry before MaxHold, detected after both", Terms{TTL: tenSeconds, MaxHold: 20 * time.Second}, func(*Keeper) {},
			time.Minute, "the lease expired without a renewal, 1m0s after the lock was acquired"},
		{"released in time", terms, func(k *Keeper) { k.Released() }, time.Minute, ""},
		{"released after the loss", terms, func(k *Keeper) { k.Gone(at(time.Second), Loss{Why: Vanished}); k.Released() },
			time.Minute, "the store no longer has it (deleted, evicted, or lost in a restart or failover)"},
	}
	for _, test := range tests {
		t.Run(test.says, func(t *testing.T) {
			k := Keep(test.terms, at(0), tenSeconds)
			test.runScript(k)
			got := ""
			if o := k.Tick(at(test.at)); o.Lost != nil {
				got = o.Lost.String()
			}
			if got != test.want {
				t.Errorf("%q, want %q", got, test.want)
			}
		})
	}
}

// A renewal that is early or late keeps the original schedule, so that holds stay spread out.
func TestRenewalScheduleKeepsItsPhase(t *testing.T) {
	terms := Terms{TTL: tenSeconds}
	third := (tenSeconds - Drift(tenSeconds)) / 3
	for late, want := range map[time.Duration]time.Duration{
		0: third, time.Second: third - time.Second, third + time.Second: third - time.Second,
		-200 * time.Millisecond: third + 200*time.Millisecond, // to share a call
		-2 * time.Second:        third,                        // an explicit renewal
	} {
		k := Keep(terms, at(0), tenSeconds)
		sent := k.Tick(at(0)).Renew.Add(late)
		k.Failed(sent, sent, errors.New("no"))
		if next := k.Renewed(sent, sent, tenSeconds).Renew.Sub(sent); next != want {
			t.Errorf("after a renewal %v late, the next is in %v, want %v", late, next, want)
		}
	}
}

func TestReorderedResponseKeepsTheSchedule(t *testing.T) {
	k := Keep(Terms{TTL: tenSeconds}, at(0), tenSeconds)
	planned := k.Renewed(at(6*time.Second), at(6*time.Second), tenSeconds)
	if after := k.Renewed(at(7*time.Second), at(3*time.Second), tenSeconds); after != planned {
		t.Errorf("a reordered response changed the order from %+v to %+v", planned, after)
	}
}

func TestSufficient(t *testing.T) {
	tests := []struct {
		says   string
		terms  Terms
		lease  time.Duration
		passed time.Duration
		want   bool
	}{
		{"fresh", Terms{TTL: time.Minute}, 5 * time.Second, 0, true},
		{"half elapsed", Terms{TTL: time.Minute}, 5 * time.Second, 2500 * time.Millisecond, false},
		{"almost half elapsed", Terms{TTL: time.Minute}, 5 * time.Second, 2400 * time.Millisecond, true},
		{"short grant with NoRenew", Terms{TTL: time.Minute, NoRenew: true}, 5 * time.Second, 0, false},
		{"full TTL with NoRenew", Terms{TTL: time.Minute, NoRenew: true}, time.Minute, 0, true},
		{"full TTL, almost expired", Terms{TTL: time.Minute}, time.Minute, 59 * time.Second, true},
		{"full TTL, expired", Terms{TTL: time.Minute}, time.Minute, time.Minute, false},
		{"less than the margin is left", Terms{TTL: time.Minute, StopMargin: 3 * time.Second}, 5 * time.Second, 2 * time.Second, false},
		{"slightly more than the margin is left", Terms{TTL: time.Minute, StopMargin: 2 * time.Second}, 5 * time.Second, 2 * time.Second, true},
	}
	for _, test := range tests {
		t.Run(test.says, func(t *testing.T) {
			if got := test.terms.Sufficient(at(0), test.lease, at(test.passed)); got != test.want {
				t.Errorf("sufficient: %v, want %v", got, test.want)
			}
		})
	}
}

func TestRenewalsAreRetriedUntilTrustEnds(t *testing.T) {
	for _, ttl := range []time.Duration{100 * time.Millisecond, time.Second, 30 * time.Second, 10 * time.Hour} {
		k := Keep(Terms{TTL: ttl}, 0, ttl)
		o := k.Tick(0)
		tries := 0
		for o.Lost == nil {
			if o.Renew == Never || o.Renew > o.Stop {
				o = k.Tick(o.Stop)
				continue
			}
			tries++
			sent := o.Renew
			k.Sent(sent)
			o = k.Failed(sent.Add(AttemptTimeout(ttl)), sent, errors.New("no"))
		}
		if tries < 2 || o.Lost.Why != Unreachable {
			t.Errorf("TTL %v: %d renewals were tried before it was lost: %v", ttl, tries, o.Lost)
		}
	}
}

// Trust starts when the latest acknowledged call was sent and never shrinks. The hold is
// permanently lost StopMargin before trust ends. Nothing is renewed after a loss or a release.
func TestKeeperInvariants(t *testing.T) {
	for range 1000 {
		keepAndCheck(t, rand.Uint64())
	}
}

func keepAndCheck(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	var log []string
	failf := func(format string, args ...any) {
		t.Helper()
		t.Fatalf("%s (seed %d)\n%s", fmt.Sprintf(format, args...), seed, strings.Join(log, "\n"))
	}
	terms := Terms{TTL: time.Duration(1+r.IntN(30)) * time.Second, NoRenew: r.IntN(5) == 0}
	if r.IntN(3) == 0 {
		terms.StopMargin = r.N(terms.TTL / 2)
	}
	if r.IntN(3) == 0 {
		terms.Drift = time.Duration(r.IntN(200)) * time.Millisecond
	}
	if r.IntN(3) == 0 {
		terms.MaxHold = time.Duration(1+r.IntN(60)) * time.Second
	}
	bought := func(sent Instant, lease time.Duration) Instant {
		return sent + Instant(lease-lease/100-2*time.Millisecond-terms.Drift)
	}
	// The clock's origin is arbitrary; under testing/synctest, instants are negative.
	now := at(time.Duration(r.IntN(1000)) * time.Millisecond)
	if r.IntN(2) == 0 {
		now -= Instant(30 * 365 * 24 * time.Hour)
	}
	start := now
	k := Keep(terms, now, terms.TTL)
	trust := bought(now, terms.TTL)
	var inFlight []Instant // send times
	var lost *Loss
	var released bool
	failed, lastAcked := Never, now // the first failure since the last acknowledged call
	for range 60 {
		now = now.Add(r.N(terms.TTL / 4))
		overBefore := lost != nil || released
		due := min(trust.Add(-terms.StopMargin), func() Instant {
			if terms.MaxHold == 0 {
				return Never
			}
			return start.Add(terms.MaxHold)
		}())
		var o Order
		var move string
		pick := func() Instant {
			i := r.IntN(len(inFlight)) // also out of order
			sent := inFlight[i]
			inFlight = append(inFlight[:i], inFlight[i+1:]...)
			return sent
		}
		var gone *Loss
		switch dice := r.IntN(20); {
		case dice < 6:
			inFlight = append(inFlight, now)
			move, o = "sent", k.Sent(now)
		case dice < 11 && len(inFlight) > 0:
			sent := pick()
			lease := terms.TTL
			if r.IntN(4) == 0 {
				lease /= 2
			}
			move, o = fmt.Sprintf("renewed by the call of %v for %v", sent.Sub(start), lease), k.Renewed(now, sent, lease)
			if !overBefore && now < due {
				trust = max(trust, bought(sent, lease))
				if sent >= lastAcked {
					lastAcked, failed = sent, Never
				}
			}
		case dice < 15 && len(inFlight) > 0:
			sent := pick()
			move, o = fmt.Sprintf("failed the call of %v", sent.Sub(start)), k.Failed(now, sent, errors.New("down"))
			if failed == Never && sent >= lastAcked {
				failed = sent
			}
		case dice == 15 && r.IntN(4) == 0:
			gone = &Loss{Why: Taken, By: "bob"}
			move, o = "gone", k.Gone(now, *gone)
		case dice == 16 && r.IntN(4) == 0:
			move = "released"
			k.Released()
			o = k.Tick(now)
			if !overBefore {
				released = true
			}
		default:
			move, o = "tick", k.Tick(now)
		}
		log = append(log, fmt.Sprintf("%v %s: renew %v stop %v until %v lost %v", now.Sub(start), move,
			o.Renew.Sub(start), o.Stop.Sub(start), o.Until.Sub(start), o.Lost))

		if o.Until > trust {
			failf("trusted until %v, acknowledged until %v", o.Until.Sub(start), trust.Sub(start))
		}
		if !overBefore && !released && o.Lost == nil && o.Until != trust {
			failf("trusted until %v, acknowledged until %v", o.Until.Sub(start), trust.Sub(start))
		}
		if lost != nil && o.Lost != lost {
			failf("the loss changed from %v to %v", lost, o.Lost)
		}
		if released && lost == nil && o.Lost != nil {
			failf("lost after the release: %v", o.Lost)
		}
		if !overBefore && !released {
			mustBeLost := now >= due || gone != nil
			if (o.Lost != nil) != mustBeLost {
				failf("loss %v, want a loss: %v (due %v)", o.Lost, mustBeLost, due.Sub(start))
			}
			if o.Lost != nil {
				want := Expired
				switch {
				case now < due:
					want = Taken
				case terms.MaxHold != 0 && due == start.Add(terms.MaxHold):
					want = HeldTooLong
				case failed != Never:
					want = Unreachable
				}
				if o.Lost.Why != want || o.Lost.At != now {
					failf("lost because %v at %v, want %v", o.Lost.Why, o.Lost.At.Sub(start), want)
				}
				if want == Unreachable && o.Lost.After != now.Sub(lastAcked) {
					failf("no response for %v, want %v", o.Lost.After, now.Sub(lastAcked))
				}
			}
		}
		if (o.Lost != nil || released || terms.NoRenew) && o.Renew != Never {
			failf("a renewal is ordered")
		}
		if o.Lost != nil || released {
			if o.Stop != Never {
				failf("a stop is ordered after the end")
			}
		} else if o.Stop > due && o.Stop > trust.Add(-terms.StopMargin) {
			failf("the stop is ordered too late")
		}
		if move == "sent" && o.Renew != Never {
			failf("a renewal is ordered while one is in flight")
		}
		lost = o.Lost
	}
}

func TestLeaseIsNotHandedOffWhileItsRenewalIsFailing(t *testing.T) {
	terms := Terms{TTL: tenSeconds}
	k := Keep(terms, at(0), tenSeconds)
	failed := at(4 * time.Second)
	k.Sent(failed)
	retry := k.Failed(failed, failed, errors.New("connection refused")).Renew
	if k.Next(terms, failed) != nil {
		t.Error("the lease was handed off before the retry of its renewal")
	}
	k.Sent(retry)
	k.Renewed(retry, retry, tenSeconds)
	if k.Next(terms, retry) == nil {
		t.Error("the lease was not handed off after the retry had succeeded")
	}
}

func TestProofIsTheAcknowledgedLease(t *testing.T) {
	const ttl, renewedAt = 30 * time.Second, Instant(10 * time.Second)
	k := Keep(Terms{TTL: ttl}, 0, ttl)
	k.Sent(renewedAt)
	if got, want := k.Proof(), (Proof{Expires: Instant(ttl)}); got != want {
		t.Errorf("during a renewal: %+v, want %+v", got, want)
	}
	k.Renewed(renewedAt.Add(time.Second), renewedAt, ttl)
	if got, want := k.Proof(), (Proof{Acked: renewedAt, Expires: renewedAt.Add(ttl)}); got != want {
		t.Errorf("after it: %+v, want %+v", got, want)
	}
	if got := Keep(Terms{TTL: ttl, Shared: true}, 0, ttl).Proof(); got != (Proof{}) {
		t.Errorf("a share has the proof %+v", got)
	}
}
