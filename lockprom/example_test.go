package lockprom_test

import (
	"context"
	"fmt"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lockprom"
	"github.com/redlatch/redlatch/memstore"
)

func firstSegment(name string) string {
	group, _, _ := strings.Cut(name, "/")
	return group
}

func ExampleObserver() {
	ctx, registry := context.Background(), prometheus.NewRegistry()
	options := lockprom.Options{Registerer: registry, Group: firstSegment}
	locks, err := redlatch.New(memstore.New(), redlatch.Config{Observer: lockprom.Observer(options)})
	if err != nil {
		panic(err)
	}
	err = locks.Do(ctx, "orders/42", redlatch.Options{}, func(context.Context, *redlatch.Held) error { return nil })
	if err != nil {
		panic(err)
	}
	if err := locks.Shutdown(ctx); err != nil { // delivers the remaining events
		panic(err)
	}
	families, err := registry.Gather()
	if err != nil {
		panic(err)
	}
	fmt.Println(families[0].GetName(), families[0].GetMetric()[0].GetLabel()[0].GetValue())
	// Output: redlatch_client_active_holds orders
}
