package lockotel_test

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/scenario"
	"github.com/redlatch/redlatch/lockotel"
)

// describe returns name and the string attributes, without their common prefixes.
func describe(name string, attrs []attribute.KeyValue) string {
	for _, a := range attrs {
		if a.Value.Type() == attribute.STRING {
			name += fmt.Sprintf(" %s=%s", a.Key, a.Value.AsString())
		}
	}
	return strings.NewReplacer("redlatch.client.", "", "redlatch.", "").Replace(name)
}

func TestSpansAreChildrenOfCallersSpan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		recorder := tracetest.NewSpanRecorder()
		provider := trace.NewTracerProvider(trace.WithSpanProcessor(recorder))
		slow := redlatch.Observer{Lost: func(redlatch.Event) { time.Sleep(time.Minute) }} // must not shift the span
		observer := redlatch.Observers(slow, lockotel.Observer(lockotel.Options{TracerProvider: provider}))
		scenario.Run(t.Context(), t, observer, func() {}) // no trace, so no spans

		start := time.Now()
		ctx, parent := provider.Tracer("test").Start(t.Context(), "request")
		defer parent.End()
		scenario.Run(ctx, t, observer, func() {})
		var got []string
		for _, s := range recorder.Ended() {
			if !s.Parent().Equal(parent.SpanContext()) {
				t.Errorf("%s is not a child of the caller's span", s.Name())
			}
			got = append(got, fmt.Sprintf("%v-%v %v %s",
				s.StartTime().Sub(start), s.EndTime().Sub(start), s.Status().Code, describe(s.Name(), s.Attributes())))
		}
		want := []string{
			"0s-0s Unset acquire result=acquired lock=orders/1",
			"0s-2s Unset acquire result=timeout lock=orders/1",
			"0s-2s Unset hold outcome=released lock=orders/1",
			"2s-2s Error acquire result=error error.type=error lock=\uFFFD",
			"2s-2s Unset acquire result=acquired lock=jobs/1",
			"2s-31.698s Error hold outcome=lost reason=unreachable error.type=lost lock=jobs/1",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q\nwant %q", got, want)
		}
	})
}

// checkMetrics compares the nonzero values and histogram sums.
func checkMetrics(t *testing.T, reader metric.Reader, want map[string]float64) {
	t.Helper()
	var all metricdata.ResourceMetrics
	if err := reader.Collect(t.Context(), &all); err != nil {
		t.Error(err)
		return
	}
	got := make(map[string]float64)
	for _, m := range all.ScopeMetrics[0].Metrics {
		switch data := m.Data.(type) {
		case metricdata.Sum[int64]:
			for _, p := range data.DataPoints {
				got[describe(m.Name, p.Attributes.ToSlice())] = float64(p.Value)
			}
		case metricdata.Histogram[float64]:
			for _, p := range data.DataPoints {
				got[describe(m.Name, p.Attributes.ToSlice())] = p.Sum
			}
		}
	}
	maps.DeleteFunc(got, func(_ string, v float64) bool { return v == 0 })
	if !maps.Equal(got, want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
}

func TestMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := metric.NewManualReader()
		observer := lockotel.Observer(lockotel.Options{MeterProvider: metric.NewMeterProvider(metric.WithReader(reader))})
		scenario.Run(t.Context(), t, observer, func() {
			checkMetrics(t, reader, map[string]float64{"requests result=acquired": 1, "active_holds": 1, "queued_requests": 1})
		})
		checkMetrics(t, reader, map[string]float64{
			"requests result=acquired": 2, "requests result=timeout": 1, "requests result=error": 1, "wait.duration": 2,
			"holds outcome=released": 1, "holds outcome=lost": 1, "hold.duration": 31.698,
			"late_renewals": 1, "losses reason=unreachable": 1,
		})
	})
}

func TestGroupBecomesAttribute(t *testing.T) {
	reader := metric.NewManualReader()
	observer := lockotel.Observer(lockotel.Options{MeterProvider: metric.NewMeterProvider(metric.WithReader(reader)), Group: path.Dir})
	observer.Acquired(redlatch.Event{Name: "orders/1"})
	checkMetrics(t, reader, map[string]float64{"requests group=orders result=acquired": 1, "active_holds group=orders": 1})
}
