// This program prints the names, types and labels of the metrics of lockprom and lockotel. It is
// compiled in the source tree under test.
package main

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lockotel"
	"github.com/redlatch/redlatch/lockprom"
	"github.com/redlatch/redlatch/memstore"
)

func main() {
	ctx := context.Background()
	registry, reader := prometheus.NewRegistry(), metric.NewManualReader()
	for _, observer := range []redlatch.Observer{
		lockprom.Observer(lockprom.Options{Registerer: registry}),
		lockotel.Observer(lockotel.Options{MeterProvider: metric.NewMeterProvider(metric.WithReader(reader))}),
	} {
		locks, err := redlatch.New(memstore.New(), redlatch.Config{Observer: observer})
		check(err)
		held, err := locks.Lock(ctx, "a", redlatch.Options{})
		check(err)
		check(held.Unlock())
		check(locks.Close(ctx))
	}

	families, err := registry.Gather()
	check(err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			line := fmt.Sprint("lockprom: ", f.GetName(), " ", f.GetType())
			for _, l := range m.GetLabel() {
				line += fmt.Sprintf(" %s=%q", l.GetName(), l.GetValue())
			}
			fmt.Println(line)
		}
	}
	var data metricdata.ResourceMetrics
	check(reader.Collect(ctx, &data))
	for _, scope := range data.ScopeMetrics {
		for _, m := range scope.Metrics {
			fmt.Printf("lockotel: %s %T %q\n", m.Name, m.Data, m.Unit)
		}
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
