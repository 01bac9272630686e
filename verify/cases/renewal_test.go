//go:build unix

package cases

import (
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

func TestWD04NextHoldIsRenewedAfterADeletedKey(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	s := newCountingStore(p.store(t))
	l := locker(t, s, retryConfig("a"))
	o := redlatch.Options{TTL: renewedTTL}
	first := mustLock(t, l, "wd04", o)
	p.do(t, "DEL", "lock:wd04")
	second := mustLock(t, l, "wd04", o)
	// The next renewal detects the loss at the latest.
	if loss := awaitLoss(t, first).Loss; loss.Why != lease.Taken && loss.Why != lease.Vanished {
		t.Errorf("lost: %v", &loss)
	}
	mustBe(t, first.Unlock(), redlatch.ErrLost)
	s.renewed(t, second, 1)
	if v := p.value(t, "wd04"); v != second.Token() {
		t.Errorf("the key has %q, the holder %q", v, second.Token())
	}
	mustUnlock(t, second)
}
