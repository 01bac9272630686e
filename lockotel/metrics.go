package lockotel

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/redlatch/redlatch/internal/telemetry"
)

type metrics struct {
	requests, holds, losses, late metric.Int64Counter
	waited, held                  metric.Float64Histogram
	active, queued                metric.Int64UpDownCounter
}

func newMetrics(meter metric.Meter) (*metrics, error) {
	const prefix = "redlatch.client."
	var errs []error
	counter := func(name, unit, description string) metric.Int64Counter {
		c, err := meter.Int64Counter(prefix+name, metric.WithUnit(unit), metric.WithDescription(description))
		errs = append(errs, err)
		return c
	}
	gauge := func(name, unit, description string) metric.Int64UpDownCounter {
		g, err := meter.Int64UpDownCounter(prefix+name, metric.WithUnit(unit), metric.WithDescription(description))
		errs = append(errs, err)
		return g
	}
	histogram := func(name, description string) metric.Float64Histogram {
		h, err := meter.Float64Histogram(prefix+name, metric.WithUnit("s"), metric.WithDescription(description),
			metric.WithExplicitBucketBoundaries(telemetry.Buckets...))
		errs = append(errs, err)
		return h
	}
	m := &metrics{
		requests: counter("requests", "{request}", "Finished lock requests."),
		holds:    counter("holds", "{hold}", "Finished holds."),
		losses:   counter("losses", "{hold}", "Locks that were lost while held."),
		late:     counter("late_renewals", "{renewal}", "Times that less than a third of a lease remained."),
		waited:   histogram("wait.duration", "Duration of lock requests, whatever their result."),
		held:     histogram("hold.duration", "Duration of finished holds."),
		active:   gauge("active_holds", "{hold}", "Locks that this process holds."),
		queued:   gauge("queued_requests", "{request}", "Requests of this process that are waiting for a lock."),
	}
	return m, errors.Join(errs...)
}

// recorder holds the precomputed attributes of one group.
type recorder struct {
	*metrics

	group    metric.MeasurementOption
	results  map[telemetry.Result]metric.AddOption
	outcomes map[telemetry.Outcome]metric.AddOption
	reasons  map[string]metric.AddOption
}

func (m *metrics) newRecorder(group string) telemetry.Recorder {
	return &recorder{
		metrics:  m,
		group:    withGroup(group),
		results:  attributeSets(group, resultKey, telemetry.Results),
		outcomes: attributeSets(group, outcomeKey, telemetry.Outcomes),
		reasons:  attributeSets(group, reasonKey, telemetry.LossReasons),
	}
}

func attributeSets[V ~string](group string, key attribute.Key, values []V) map[V]metric.AddOption {
	sets := make(map[V]metric.AddOption, len(values))
	for _, v := range values {
		sets[v] = withGroup(group, key.String(string(v)))
	}
	return sets
}

func withGroup(group string, attrs ...attribute.KeyValue) metric.MeasurementOption {
	if group != "" {
		attrs = append(attrs, groupKey.String(group))
	}
	return metric.WithAttributes(attrs...)
}

func (r *recorder) Request(ctx context.Context, result telemetry.Result, waited time.Duration) {
	r.requests.Add(ctx, 1, r.results[result])
	r.waited.Record(ctx, waited.Seconds(), r.group)
}

func (r *recorder) Hold(ctx context.Context, outcome telemetry.Outcome, held time.Duration) {
	r.holds.Add(ctx, 1, r.outcomes[outcome])
	r.held.Record(ctx, held.Seconds(), r.group)
}

func (r *recorder) Loss(ctx context.Context, reason string) { r.losses.Add(ctx, 1, r.reasons[reason]) }
func (r *recorder) LateRenewal(ctx context.Context)         { r.late.Add(ctx, 1, r.group) }
func (r *recorder) AddActive(ctx context.Context, n int)    { r.active.Add(ctx, int64(n), r.group) }
func (r *recorder) AddQueued(ctx context.Context, n int)    { r.queued.Add(ctx, int64(n), r.group) }
