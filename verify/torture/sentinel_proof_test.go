//go:build unix && proof

package torture

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/history"
)

// After a failover, locks that wait for all replicas are unavailable until the old master is a
// replica. The harness must record that outage and repair it in less than Sentinel's eight seconds.
func TestUnplannedFailoverIsRepaired(t *testing.T) {
	dir := t.TempDir()
	log, err := history.OpenLog(dir, "director")
	if err != nil {
		t.Fatal(err)
	}
	r := &run{log: log, dir: dir}
	service, err := startSentinels(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	defer service.close()
	servers := service.(*sentinels).servers

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r.work.Go(func() { service.watch(ctx) })
	old := servers.Master()
	old.Stop()
	servers.Moved(old)
	old.Continue()
	servertest.Eventually(t, 5*time.Second, "all replicas to be online", func() bool { return servers.Whole() == nil })
	cancel()
	r.work.Wait()

	records, err := history.Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range []history.Kind{history.Broke, history.Healed} {
		if !slices.ContainsFunc(records, func(rec history.Record) bool { return rec.Kind == kind }) {
			t.Errorf("no %s record in %+v", kind, records)
		}
	}
}
