package quorum_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/quorum"
)

// evicting is a server that reports a high risk of eviction after a delay.
type evicting struct {
	driver.Store

	delay time.Duration
}

func (e evicting) Eviction(ctx context.Context) []driver.Eviction {
	if !elapsed.Pause(ctx, e.delay) {
		return []driver.Eviction{{Risk: driver.RiskUnknown}}
	}
	return []driver.Eviction{{Risk: driver.RiskHigh}}
}

func TestEvictionWaitsOnlyBrieflyForAMinority(t *testing.T) {
	for name, c := range map[string]struct {
		delay, wantTime time.Duration
		wantRisk        driver.Risk
	}{
		"distant": {50 * time.Millisecond, 50 * time.Millisecond, driver.RiskHigh},
		"hung":    {time.Hour, 100 * time.Millisecond, driver.RiskUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, err := quorum.New([]quorum.Member{
					{Name: "a", Store: evicting{memstore.New(), 0}},
					{Name: "b", Store: evicting{memstore.New(), 0}},
					{Name: "c", Store: evicting{memstore.New(), c.delay}},
				}, quorum.Options{})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
				defer cancel()

				began := time.Now()
				reports := s.Eviction(ctx)
				if took := time.Since(began); took != c.wantTime {
					t.Errorf("Eviction took %v, want %v", took, c.wantTime)
				}
				if reports[0].Risk != driver.RiskHigh || reports[2].Risk != c.wantRisk {
					t.Errorf("reports = %+v, want a high risk for a, and %v for c", reports, c.wantRisk)
				}
			})
		})
	}
}
