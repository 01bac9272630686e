package lockotel_test

import (
	"context"
	"fmt"

	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lockotel"
	"github.com/redlatch/redlatch/memstore"
)

func ExampleObserver() {
	spans := tracetest.NewSpanRecorder()
	provider := trace.NewTracerProvider(trace.WithSpanProcessor(spans))
	ctx, request := provider.Tracer("shop").Start(context.Background(), "checkout")
	defer request.End()

	locks, err := redlatch.New(memstore.New(), redlatch.Config{Observer: lockotel.Observer(lockotel.Options{TracerProvider: provider})})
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
	for _, span := range spans.Ended() {
		fmt.Println(span.Name())
	}
	// Output:
	// redlatch.acquire
	// redlatch.hold
}
