package agent

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
)

func TestHoldIsRenewedUntilRelease(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		hold := f.call("acquire", `"name":"x","ttl_ms":1000`).ok()
		watch := f.send("check", `"hold":%d,"wait_ms":-1`, hold.id)
		f.call("check", `"hold":%d,"wait_ms":60000`, hold.id).has("fence", hold.field("fence"))
		f.call("renew", `"hold":%d,"ttl_ms":5000`, hold.id).has("ttl_ms", 5000.0)
		f.call("renew", `"hold":%d,"ttl_ms":1`, hold.id).fails("invalid")
		f.wantClaims("x", 1)
		f.call("release", `"hold":%d`, hold.id).ok()
		f.wantClaims("x", 0)
		f.receive(watch).fails("not_held")
		f.call("release", `"hold":%d`, hold.id).fails("not_held")
	})
}

func TestWaitLimitsNameTheHolder(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		fence := strconv.FormatUint(f.rivalLock("x").Fence(), 10)
		for limit, want := range map[string]time.Duration{
			`"wait_ms":0`: 0, `"wait_ms":3000`: 3 * time.Second, `"max_attempts":3,"attempt_wait_ms":500`: time.Second,
		} {
			start := time.Now()
			f.call("acquire", `"name":"x",%s`, limit).fails("held").has("error.holder.owner", "rival").has("error.holder.fence", fence)
			if got := time.Since(start); got != want {
				t.Errorf("%s: waited %v, want %v", limit, got, want)
			}
		}
	})
}

func TestRequestOverridesDefaults(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.defaults = Defaults{TTL: time.Minute, Wait: new(time.Duration(0)), Slots: 4, Weight: 2, Note: "configured"}
		f.call("acquire", `"name":"pool","ttl_ms":null`).has("ttl_ms", 60000.0)
		f.call("acquire", `"name":"pool"`).ok()
		f.call("acquire", `"name":"pool"`).fails("held").has("error.holder.note", "configured")
		f.call("acquire", `"name":"pool","slots":9`).fails("conflict")
		f.call("acquire", `"name":"x","shared":true,"note":"","ttl_ms":2000`).has("ttl_ms", 2000.0)
		f.call("who", `"name":"x"`).has("status.mode", "shared").has("status.holders.note", nil)
	})
}

func TestSemaphoreWaitersShareClaims(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		requests := make([]int, 50)
		for i := range requests {
			requests[i] = f.send("acquire", `"name":"pool","slots":1,"wait_ms":60000`)
			synctest.Wait()
		}
		f.wantClaims("pool", 11) // the holder, and a window of five for direct claims and for shared ones
		for _, id := range requests {
			f.receive(id).ok()
			f.call("release", `"hold":%d`, id).ok()
		}
		f.wantClaims("pool", 0)
	})
}

func TestValidityEndsWhenTheLossIsReported(t *testing.T) {
	for _, options := range []string{`"no_renew":true`, `"no_renew":true,"margin_ms":7000`, `"max_hold_ms":2000`} {
		withAgent(t, func(t *testing.T, f *fixture) {
			rival, sent := f.rivalLock("x"), time.Now()
			hold := f.send("acquire", `"name":"x",%s`, options)
			time.Sleep(time.Minute)
			f.unlock(rival)
			validity := f.receive(hold).validity()
			f.call("check", `"hold":%d,"wait_ms":-1`, hold).fails("lost")
			if lost := time.Since(sent).Truncate(time.Millisecond); lost != validity+elapsed.Tick {
				t.Errorf("%s: lost after %v, but valid for %v", options, lost, validity)
			}
		})
	}
}

func TestBrokenLockIsKeptUntilRelease(t *testing.T) {
	for _, kill := range []bool{false, true} {
		withAgent(t, func(t *testing.T, f *fixture) {
			f.call("release", `"hold":%d`, f.call("acquire", `"name":"x","kill":true`).id).ok()
			hold := f.call("acquire", `"name":"x","kill":%t`, kill).ok().id
			must(f.rival.Break(t.Context(), "x", redlatch.BreakOptions{Reason: "stuck"}))
			f.call("check", `"hold":%d,"wait_ms":-1`, hold).fails("lost").mentions("error.message", "stuck")
			synctest.Wait()
			if f.process.killed.Load() != kill {
				t.Errorf("killed = %t, want %t", !kill, kill)
			}
			f.call("acquire", `"name":"x","wait_ms":0`).fails("held").has("error.sealed", true)
			f.call("renew", `"hold":%d`, hold).fails("lost")
			f.call("release", `"hold":%d`, hold).fails("lost")
			f.rivalLock("x")
		})
	}
}

func TestCancelRacingWithGrantLeaksNothing(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		for i := range 300 {
			rival := f.rivalLock("x")
			hold := f.send("acquire", `"name":"x","hold_at_least_ms":%d`, i%2*60000)
			if i%3 == 0 {
				synctest.Wait()
			}
			go func() { _ = rival.Unlock() }()
			f.call("cancel", `"hold":%d`, hold).ok()
			if r := f.receive(hold); r.field("fence") == nil {
				r.fails("canceled")
			}
			f.call("cancel", `"hold":%d`, hold).ok()
			f.wantClaims("x", 0)
		}
	})
}

func TestHoldAtLeastSealsTheName(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.call("release", `"hold":%d`, f.call("acquire", `"name":"x","hold_at_least_ms":5000`).id).ok()
		f.call("acquire", `"name":"x","wait_ms":0`).fails("held").has("error.left_ms", 5000.0)
	})
}

func TestHandoffKeepsLargeFencesExact(t *testing.T) {
	const waiters = 50
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.UnixMicro(1 << 53))) // fences follow the store's clock
		f := newFixture(t)
		f.call("hello", `"protocol":1`).ok()
		var holds []int
		for range waiters {
			holds = append(holds, f.send("acquire", `"name":"x"`))
			synctest.Wait()
		}
		f.call("who", `"name":"x"`).mentions("status.holders.fence", "9007199").mentions("status.fence", "9007199")
		last := uint64(1<<53 - 1)
		for _, hold := range holds {
			text, _ := f.receive(hold).ok().field("fence").(string)
			fence, err := strconv.ParseUint(text, 10, 64)
			if err != nil || fence <= last {
				t.Fatalf("fence %q follows %d", text, last)
			}
			last = fence
			f.call("release", `"hold":%d`, hold-1).fails("not_held") // must not affect its successor
			f.call("check", `"hold":%d`, hold).has("fence", text)
			f.call("release", `"hold":%d`, hold).ok()
		}
		if joins := f.store.joins.Load(); joins >= waiters {
			t.Errorf("%d joins: no lock was handed off", joins)
		}
	})
}

func TestOutageErrors(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		hold := f.call("once", `"name":"x","per":"day"`).ok().id
		f.store.down.Store(true)
		f.agent.Warn(errDown.Error())
		f.call("acquire", `"name":"y"`).fails("unavailable").mentions("error.message", ":xxxxx@").mentions("warnings", ":xxxxx@")
		f.call("release", `"hold":%d`, hold).fails("not_released").has("warnings", nil)
	})
}

func TestJobOutlastsOutagesAtItsStartAndItsEnd(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		const job = `"name":"x","schedule":"0 2 * * *","tz":"UTC","wait_ms":600000`
		failFor := func(d time.Duration) {
			f.store.down.Store(true)
			time.AfterFunc(d, func() { f.store.down.Store(false) })
		}
		failFor(5 * time.Minute)
		hold := f.call("once", job).ok().id
		failFor(20 * time.Second)
		f.call("release", `"hold":%d`, hold).ok()
		f.call("once", job).fails("done")
	})
}

func TestClientExitReleasesLocks(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.call("once", `"name":"x","every_ms":60000,"keep_failed":true`).ok()
		f.send("acquire", `"name":"x"`)
		f.wantClaims("x", 2)
		close(f.process.done)
		f.wantClaims("x", 0)
		f.rivalLock("x")
		<-f.served
	})
}

func TestStoppedHolderExpires(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		hold := f.call("acquire", `"name":"x","ttl_ms":10000`).ok().id
		for range 3 { // separate stops do not add up
			f.process.stopped.Store(false)
			time.Sleep(time.Second)
			f.process.stopped.Store(true)
			time.Sleep(9 * time.Second)
		}
		deadline := time.Now().Add(f.call("check", `"hold":%d`, hold).validity())
		must(f.rival.Lock(t.Context(), "x", redlatch.Options{MaxWait: 12 * time.Second}))
		if early := time.Until(deadline); early > 0 {
			t.Errorf("the rival entered %v before the client's deadline", early)
		}
		f.call("check", `"hold":%d`, hold).fails("lost").mentions("error.message", "stopped")
		f.call("release", `"hold":%d`, hold).fails("lost")
		f.wantClaims("x", 1)
	})
}

func TestStoppedWaiterLeavesTheQueue(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		rival := f.rivalLock("x")
		patient, hasty := f.send("acquire", `"name":"x"`), f.send("acquire", `"name":"x","wait_ms":2000`)
		f.process.stopped.Store(true)
		time.Sleep(3 * time.Second)
		f.wantClaims("x", 1)
		f.process.stopped.Store(false)
		f.receive(hasty).fails("held")
		f.unlock(rival)
		f.receive(patient).ok()
	})
}
