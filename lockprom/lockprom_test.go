package lockprom_test

import (
	"maps"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/scenario"
	"github.com/redlatch/redlatch/lockprom"
)

// checkMetrics compares the nonzero values and histogram sums, keyed by name and label values.
func checkMetrics(t *testing.T, g prometheus.Gatherer, want map[string]float64) {
	t.Helper()
	families, err := g.Gather()
	got := make(map[string]float64)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			key := strings.TrimPrefix(family.GetName(), "redlatch_client_")
			for _, label := range m.GetLabel() {
				key = strings.TrimSpace(key + " " + label.GetValue())
			}
			if v := m.GetCounter().GetValue() + m.GetGauge().GetValue() + m.GetHistogram().GetSampleSum(); v != 0 {
				got[key] = v
			}
		}
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v\nwant %v", got, err, want)
	}
}

func TestMetrics(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	observer := lockprom.Observer(lockprom.Options{Registerer: registry, Group: firstSegment})
	synctest.Test(t, func(t *testing.T) {
		scenario.Run(t.Context(), t, observer, func() {
			checkMetrics(t, registry, map[string]float64{
				"requests_total orders acquired": 1, "active_holds orders": 1, "queued_requests orders": 1,
			})
		})
	})
	checkMetrics(t, registry, map[string]float64{
		"requests_total orders acquired": 1, "requests_total orders timeout": 1, "wait_seconds orders": 2,
		"holds_total orders released": 1, "hold_seconds orders": 2,
		"requests_total \uFFFD error":  1,
		"requests_total jobs acquired": 1, "late_renewals_total jobs": 1,
		"holds_total jobs lost": 1, "hold_seconds jobs": 29.698, "losses_total jobs unreachable": 1,
	})
	if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
		t.Errorf("lint: %v, %v", problems, err)
	}
}

func TestObserversShareFixedSeriesByDefault(t *testing.T) {
	registry := prometheus.NewRegistry()
	o := lockprom.Options{Registerer: registry}
	both := redlatch.Observers(lockprom.Observer(o), lockprom.Observer(o))
	before := testutil.CollectAndCount(registry)
	for i := range 500 {
		both.Acquired(redlatch.Event{Name: strconv.Itoa(i)})
	}
	checkMetrics(t, registry, map[string]float64{"requests_total acquired": 1000, "active_holds": 1000})
	if after := testutil.CollectAndCount(registry); after != before {
		t.Errorf("the number of series grew from %d to %d", before, after)
	}
}

func TestInvalidOptionsPanicBeforeFirstEvent(t *testing.T) {
	taken := prometheus.NewRegistry()
	taken.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "redlatch_client_active_holds"}))
	for name, o := range map[string]lockprom.Options{
		"name in use":      {Registerer: taken},
		"unsorted buckets": {Registerer: prometheus.NewRegistry(), Group: firstSegment, Buckets: []float64{2, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("Observer did not panic")
				}
			}()
			lockprom.Observer(o)
		})
	}
}
