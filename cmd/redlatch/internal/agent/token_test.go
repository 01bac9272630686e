package agent

import "testing"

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

func TestInvalidUsesOfTokens(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.call("acquire_token", `"name":"x","history":true`).fails("invalid")
		hold := f.call("acquire", `"name":"x"`).ok()
		for _, fields := range []string{`"name":"x"`, `"token":"t"`, `"name":"x","token":"t"`, `"name":"x","token":"t","detach":true`} {
			f.call("release", `"hold":%d,%s`, hold.id, fields).fails("invalid")
		}
		f.wantClaims("x", 1)
	})
}
