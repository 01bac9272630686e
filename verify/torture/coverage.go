//go:build unix

package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/history"
)

// ErrInconclusive means that a run found no violation, but did not exercise what it was meant to.
var ErrInconclusive = errors.New("the run is inconclusive")

// Coverage is the evidence of what a run exercised.
type Coverage struct {
	HoldsByVersion map[string]int // completed holds
	Batches        int            // round trips with several requests
	Batched        int            // requests in those round trips
	AgentsKilled   int
}

// permittedFallback is the outcome of a converted lock that was redis-py's own for a documented
// reason. Such a hold is no violation, but does not exercise redlatch.
const permittedFallback = "permitted fallback"

func (r *run) coverage(records []history.Record) Coverage {
	c := Coverage{HoldsByVersion: make(map[string]int)}
	for _, rec := range records {
		switch rec.Kind {
		case history.Ended:
			if strings.HasPrefix(rec.Note, permittedFallback) {
				continue
			}
			number, _, _ := strings.Cut(rec.Process, ".")
			slot, _ := strconv.Atoi(number)
			c.HoldsByVersion[r.programOf(slot).version]++
		case history.Broke:
			if rec.Process != "" {
				c.AgentsKilled++
			}
		case history.Batch:
			size, _ := strconv.Atoi(rec.Note)
			c.Batches++
			c.Batched += size
		}
	}
	return c
}

// checkCoverage returns ErrInconclusive unless every version held a lock and, if expected, a batch
// formed and an agent was killed.
func (r *run) checkCoverage(c Coverage) error {
	if r.done[killingAgent] > 0 && c.AgentsKilled == 0 {
		return fmt.Errorf("%w: no agent was killed", ErrInconclusive)
	}
	for _, p := range r.programs {
		if c.HoldsByVersion[p.version] == 0 {
			return fmt.Errorf("%w: no %s worker held a lock", ErrInconclusive, p.version)
		}
		if p.version == Current && r.cfg.Bursts && slices.Contains(Batching, r.cfg.Topology) && c.Batches == 0 {
			return fmt.Errorf("%w: no batch formed", ErrInconclusive)
		}
	}
	return nil
}

// awaitCoverage lets the workers of an inconclusive run continue without faults, so that the
// outcome does not depend on the speed of the machine.
func (r *run) awaitCoverage(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, servertest.Patience)
	defer cancel()
	for {
		records, err := history.Read(r.dir)
		if err != nil {
			return err
		}
		if covered := r.checkCoverage(r.coverage(records)) == nil; covered || !elapsed.Pause(ctx, time.Second) {
			return nil
		}
		for _, s := range r.slots {
			if err := s.start(); err != nil {
				return err
			}
		}
	}
}
