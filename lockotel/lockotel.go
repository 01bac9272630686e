// Package lockotel reports the activity of a [redlatch.Locker] as OpenTelemetry metrics and spans.
//
// # Spans
//
// A request produces the span redlatch.acquire, and a hold the span redlatch.hold. Both are
// children of the span in the context passed to Lock; without one, there are no spans. They are
// created when they end, with their actual start times, so the work under a lock appears beside
// its hold. Losses and failures set the error status, but contention and cancellation do not.
//
// # Metrics
//
//	redlatch.client.requests         counter          finished requests, by redlatch.result
//	redlatch.client.wait.duration    histogram        their duration, whatever the result
//	redlatch.client.holds            counter          finished holds, by redlatch.outcome
//	redlatch.client.hold.duration    histogram        their duration
//	redlatch.client.active_holds     up-down counter  locks that are held
//	redlatch.client.queued_requests  up-down counter  requests that are waiting
//	redlatch.client.losses           counter          lost locks, by redlatch.reason
//	redlatch.client.late_renewals    counter          leases that came close to expiry
//
// Package lockprom lists the values of the attributes. Spans also have redlatch.lock and
// redlatch.fence.
//
// Lock names appear only in spans. Set [Options].Group to distinguish kinds of locks in metrics.
package lockotel

import (
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/telemetry"
)

const scope = "github.com/redlatch/redlatch/lockotel"

const (
	lockKey    attribute.Key = "redlatch.lock"
	fenceKey   attribute.Key = "redlatch.fence"
	groupKey   attribute.Key = "redlatch.group"
	resultKey  attribute.Key = "redlatch.result"
	outcomeKey attribute.Key = "redlatch.outcome"
	reasonKey  attribute.Key = "redlatch.reason"

	errorTypeKey attribute.Key = "error.type" // from the semantic conventions
)

// Options configures [Observer]. The zero value is the default.
type Options struct {
	// The providers default to the global ones. Use a no-op provider to disable a signal.
	TracerProvider trace.TracerProvider
	MeterProvider  metric.MeterProvider

	// Group maps a lock's name to the metric attribute redlatch.group, which is absent by default. It
	// must accept any string, always return the same group for it, and be safe for concurrent use.
	// Groups after the first 100 are reported as "other".
	Group func(name string) string
}

// Observer returns an observer that records metrics and spans. If the instruments cannot be created,
// it passes the error to [otel.Handle] and records only spans.
//
// Install the MeterProvider before acquiring locks, or the up-down counters miss their increments.
func Observer(o Options) redlatch.Observer {
	if o.TracerProvider == nil {
		o.TracerProvider = otel.GetTracerProvider()
	}
	if o.MeterProvider == nil {
		o.MeterProvider = otel.GetMeterProvider()
	}
	spans := spanObserver(o.TracerProvider.Tracer(scope))
	m, err := newMetrics(o.MeterProvider.Meter(scope))
	if err != nil {
		otel.Handle(err)
		return spans
	}
	return redlatch.Observers(spans, telemetry.Metrics(o.Group, m.newRecorder))
}
