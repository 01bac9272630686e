//go:build unix

package torture

import (
	"context"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// Broken selects a deliberate bug, to test that the checker detects it.
type Broken string

const (
	Sound Broken = ""

	// PlainDelete releases with DEL, without checking the owner.
	PlainDelete Broken = "delete"

	// Trusting keeps using a lock after its context has ended.
	Trusting Broken = "trust"

	// Deaf makes waiters ignore notifications and never poll.
	Deaf Broken = "deaf"

	// Unordered uses a per-process counter as the fence.
	Unordered Broken = "fence"

	// Unconfirmed waits for no replica. It applies only with Config.Defaults.
	Unconfirmed Broken = "replicas"
)

// wrap injects the bug into store. The worker implements Trusting and Unordered, and openURL
// implements Unconfirmed.
func (b Broken) wrap(store driver.Store, client *redis.Client) driver.Store {
	switch b {
	case PlainDelete:
		return &plainDelete{Store: store, client: client, had: make(map[string]bool)}
	case Deaf:
		return deaf{store}
	}
	return store
}

// plainDelete deletes the lock when any former holder releases it. The bug shows only when a
// release is late.
type plainDelete struct {
	driver.Store

	client *redis.Client

	mu  sync.Mutex
	had map[string]bool // by claim ID
}

func (p *plainDelete) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	st, err := p.Store.Join(ctx, name, c)
	return p.see(c.ID, st), err
}

func (p *plainDelete) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	st, err := p.Store.Wait(ctx, name, id, rev)
	return p.see(id, st), err
}

func (p *plainDelete) see(id string, st lease.Standing) lease.Standing {
	p.mu.Lock()
	defer p.mu.Unlock()

	if st.State == lease.Held {
		p.had[id] = true
	}
	return st
}

func (p *plainDelete) Leave(ctx context.Context, name, id string, ticket uint64, s lease.Seal) (lease.Standing, error) {
	p.mu.Lock()
	had := p.had[id]
	delete(p.had, id)
	p.mu.Unlock()
	if had {
		if err := p.client.Del(ctx, keyOf(name)).Err(); err != nil {
			return lease.Standing{}, err
		}
	}
	return p.Store.Leave(ctx, name, id, ticket, s)
}

type deaf struct{ driver.Store }

func (deaf) Wait(ctx context.Context, _, _ string, _ uint64) (lease.Standing, error) {
	<-ctx.Done()
	return lease.Standing{}, ctx.Err()
}
