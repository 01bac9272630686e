package agent

import (
	"testing"
	"time"
)

func TestReleaseWithToken(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		for _, detached := range []bool{false, true} {
			hold := f.call("acquire_token", `"name":"x"`).ok()
			if detached {
				f.call("release", `"hold":%d,"detach":true`, hold.id).ok()
			}
			release := func() reply {
				return f.call("release", `"hold":%d,"name":"x","token":%q`, hold.id, hold.field("token"))
			}
			release().ok()
			f.wantClaims("x", 0)
			release().fails("not_held")
		}
	})
}

func TestLockOutlivesItsConnection(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.call("acquire_token", `"name":"x","outlive":true`).ok()
		f.disconnect()
		f.wantClaims("x", 1)
	})
}

func TestDetachedLockGetsItsFinalLease(t *testing.T) {
	for _, outage := range []time.Duration{0, 20 * time.Second} {
		withAgent(t, func(t *testing.T, f *fixture) {
			hold := f.call("acquire_token", `"name":"x","ttl_ms":30000`).ok()
			f.store.failsRenewals.Store(outage > 0)
			release := f.send("release", `"hold":%d,"detach":true,"ttl_ms":%d`, hold.id, time.Hour.Milliseconds())
			time.Sleep(outage)
			f.store.failsRenewals.Store(false)
			f.receive(release).ok()

			time.Sleep(time.Hour - time.Second)
			f.wantClaims("x", 1)
			time.Sleep(2 * time.Second)
			f.wantClaims("x", 0)
		})
	}
}

func TestInvalidUsesOfTokens(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.call("acquire_token", `"name":"x","history":true`).fails("invalid")
		f.call("confirm", `"name":"x","token":"t"`).fails("unsupported")
		hold := f.call("acquire", `"name":"x"`).ok()
		for _, fields := range []string{`"name":"x"`, `"token":"t"`, `"name":"x","token":"t"`, `"name":"x","token":"t","detach":true`, `"ttl_ms":1000`, `"detach":true,"ttl_ms":1000`} {
			f.call("release", `"hold":%d,%s`, hold.id, fields).fails("invalid")
		}
		f.wantClaims("x", 1)
	})
}
