//go:build unix

package torture

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
	"github.com/redlatch/redlatch/verify/profile"
)

// hardened returns the topology of a production profile. skew is its default for Config.Skew.
func hardened(newProfile func() profile.Profile, skew time.Duration) topologySpec {
	start := func(_ context.Context, r *run) (topology, error) {
		t, end := servertest.Alone()
		p := newProfile()
		s := &service{name: r.cfg.Topology, endpoints: p.Start(t), servers: end, faults: profileNemeses(p)}
		return s, nil
	}
	return topologySpec{
		start: start, open: openHardened, known: &service{faults: profileNemeses(newProfile())},
		shortest: 3 * time.Second, skew: skew,
	}
}

func profileNemeses(p profile.Profile) []Nemesis {
	var all []Nemesis
	for _, fault := range p.Faults() {
		all = append(all, Nemesis{
			Name: fault.Name, About: fault.About,
			begin: func(*rand.Rand) (func() error, error) {
				heal := fault.Inject()
				return func() error { heal(); return nil }, nil
			},
			// Some faults end within a lease. Others outlast it, and also the timeouts of requests,
			// sessions and elections, which do not scale with the TTL.
			lasts: func(ttl time.Duration) (least, most time.Duration) { return ttl / 5, max(ttl+ttl/5, 12*time.Second) },
		})
	}
	return all
}

func openHardened(p Place) (driver.Store, func() error, error) {
	client.Silence()
	c, err := p.Endpoint.Connect(p.Longest)
	if err != nil {
		return nil, nil, err
	}
	if c.Redis != nil {
		p.instrument(c.Redis)
	}
	store, err := c.NewStore()
	if err != nil {
		return nil, nil, errors.Join(err, c.Close())
	}
	return p.Broken.wrap(store, c.Redis), func() error { return errors.Join(store.Close(), c.Close()) }, nil
}
