package agent

import (
	"testing"
	"time"
)

func TestDetachedLockLastsForItsTTL(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		detach := func(hold int) any {
			token := f.call("token", `"hold":%d,"ttl_ms":600000`, hold).ok().field("token")
			f.call("release", `"hold":%d,"detach":true`, hold).ok()
			return token
		}
		first := f.call("acquire", `"name":"x"`).ok()
		token := detach(first.id)
		time.Sleep(9 * time.Minute)
		detach(f.call("acquire", `"name":"x","token":%q`, token).has("fence", first.field("fence")).id)
		time.Sleep(11 * time.Minute)
		f.call("acquire", `"name":"x","token":%q`, token).fails("lost")
		f.wantClaims("x", 0)
	})
}
