package checkup

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

var errSilent = errors.New("silent")

func TestReadClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, stepped := time.Now(), time.Duration(0)
		ask := func(context.Context) (time.Time, error) {
			time.Sleep(time.Millisecond) // the round trip
			if time.Since(began) > 500*time.Millisecond {
				stepped = 3 * time.Second
			}
			return time.Now().Add(stepped), nil
		}
		all, err := readClock(t.Context(), time.Second, ask)
		if err != nil || time.Since(began) < time.Second || time.Since(began) > 1100*time.Millisecond {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		if got := step(all); (got - 3*time.Second).Abs() > time.Millisecond {
			t.Errorf("step = %v, want 3s", got)
		}
		stepped, began = 0, time.Now().Add(time.Hour)
		if all, err := readClock(t.Context(), 0, ask); err != nil || len(all) != minReadings || step(all) != 0 {
			t.Errorf("steady clock: %d readings, step %v, error %v", len(all), step(all), err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if all, err := readClock(ctx, time.Hour, ask); err == nil || len(all) == 0 {
			t.Errorf("after a timeout: error %v, %d readings", err, len(all))
		}
	})
}

// truncating is a store that rounds TTLs down to whole seconds.
type truncating struct{ driver.Store }

func (c truncating) Join(ctx context.Context, name string, claim lease.Claim) (lease.Standing, error) {
	claim.TTL = claim.TTL.Truncate(time.Second)
	return c.Store.Join(ctx, name, claim)
}

// forgetful is a store that loses every lock that it grants.
type forgetful struct{ driver.Store }

func (forgetful) Inspect(context.Context, string) (lease.Queue, error) { return lease.Queue{}, nil }

// silent is a store that does not respond.
type silent struct{ driver.Store }

func (silent) Join(context.Context, string, lease.Claim) (lease.Standing, error) {
	return lease.Standing{}, errSilent
}

func TestTrial(t *testing.T) {
	store := memstore.New()
	defer store.Close()
	if err := try(t.Context(), store); err != nil {
		t.Error(err)
	}
	for name, err := range store.Names(t.Context(), "") {
		t.Errorf("left behind: %q, %v", name, err)
	}
	if err := try(t.Context(), truncating{store}); err == nil || !strings.Contains(err.Error(), "to the millisecond") {
		t.Errorf("truncated TTL: got %v", err)
	}
	if err := try(t.Context(), forgetful{store}); err == nil || !strings.Contains(err.Error(), "0 holders") {
		t.Errorf("lost lock: got %v", err)
	}
	if err := try(t.Context(), silent{store}); !errors.Is(err, errSilent) {
		t.Errorf("no response: got %v", err)
	}
}

// impatient is a client whose timeout is shorter than doctor's.
type impatient struct{ driver.Store }

func (impatient) Node(context.Context) (lease.Node, error) {
	time.Sleep(2 * time.Second)
	return lease.Node{}, &driver.Fault{Kind: driver.Unavailable, Err: os.ErrDeadlineExceeded}
}

func TestClientTimeoutIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Facts
		f.reach(t.Context(), Server{Store: impatient{}})
		if f.Reach == nil || !strings.Contains(f.Reach.Error(), "no response within 2s") {
			t.Errorf("Reach = %v", f.Reach)
		}
	})
}

func TestInfoIsRead(t *testing.T) {
	f := parseInfo("# Server\r\nredis_version:7.0.15\r\n\r\nodd\r\n:x\r\nslave0:ip=h,port=1,state=online\r\nexecutable:C:\\redis\r\n")
	if f["redis_version"] != "7.0.15" || f["slave0"] != "ip=h,port=1,state=online" || f["executable"] != `C:\redis` {
		t.Errorf("parseInfo = %q", f)
	}
}
