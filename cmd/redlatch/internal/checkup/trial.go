package checkup

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// trialTTL is not a whole number of seconds, in order to detect servers that truncate TTLs.
const trialTTL = 10*time.Second + 500*time.Millisecond

// grain is the tolerance for the remaining TTL on a server with millisecond precision.
const grain = 10 * time.Millisecond

var trialOwner = lease.Owner{Name: "redlatch doctor"}

// try runs tryLock on a store with millisecond precision.
func try(ctx context.Context, s driver.Store) error { return tryLock(ctx, s, trialTTL, grain) }

// tryLock acquires, inspects, renews and releases a lock with a random name.
func tryLock(ctx context.Context, s driver.Store, ttl, tolerance time.Duration) error {
	began := time.Now()
	return withTrialLock(ctx, s, ttl, func(ref driver.Ref) error { return inspectAndRenew(ctx, s, ref, began, tolerance) })
}

// withTrialLock calls use while it holds a lock with a random name.
func withTrialLock(ctx context.Context, s driver.Store, ttl time.Duration, use func(driver.Ref) error) (err error) {
	name := "doctor/" + rand.Text()
	claim := lease.Claim{ID: lease.NewID(), TTL: ttl, NoWait: true, Owner: trialOwner}
	st, err := s.Join(ctx, name, claim)
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reachTimeout)
		defer cancel()
		if _, left := s.Leave(ctx, name, claim.ID, 0, lease.Seal{}); err == nil {
			err = left
		}
	}()
	switch {
	case err != nil:
		return err
	case st.State != lease.Held:
		return fmt.Errorf("a free lock was not granted: %v", st.State)
	}
	return use(driver.Ref{Name: name, Token: lease.Token{ID: claim.ID, Ticket: st.Ticket, Owner: claim.Owner}, TTL: ttl})
}

// inspectAndRenew checks a lock that was requested at began.
func inspectAndRenew(ctx context.Context, s driver.Store, ref driver.Ref, began time.Time, tolerance time.Duration) error {
	q, err := s.Inspect(ctx, ref.Name)
	if err != nil {
		return err
	}
	holders := q.Holders()
	if len(holders) != 1 {
		return fmt.Errorf("an acquired lock has %d holders", len(holders))
	}
	if left := holders[0].Expires.Sub(q.Now); left > ref.TTL || left < ref.TTL-time.Since(began)-tolerance {
		return fmt.Errorf("a new lease of %v has %v left: the server does not keep times to the millisecond", ref.TTL, left)
	}
	out := s.Renew(ctx, []driver.Ref{ref})[0]
	if out.Err == nil && out.State != lease.Held {
		return fmt.Errorf("an acquired lock cannot be renewed: %v", out.State)
	}
	return out.Err
}

const trial = "lock"

// Lock runs the trial lock on a store that spans several servers.
func Lock(ctx context.Context, s driver.Store) Finding {
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	f := checkTrial(try(ctx, s))
	f.Check = trial
	return f
}

// notInitialized is the result of the trial when it would have to create storage. That storage would
// belong to the user who runs doctor, who may not be the user that runs the jobs.
func notInitialized(storage string) Finding {
	return ok("%s does not exist yet; this user has permission to create it on first use", storage)
}

func checkTrial(err error) Finding {
	if err != nil {
		return broken(err)
	}
	return ok("acquired, inspected, renewed and released a test lock")
}
