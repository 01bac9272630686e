package main

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

const traceID = "0123456789abcdef0123456789abcdef"

// pipeListener connects in memory, because a socket would stop virtual time.
type pipeListener chan net.Conn

func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
func (l pipeListener) Close() error   { close(l); return nil }

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	l <- server
	return client, nil
}

// request checks the status of the response and returns its body.
func (l pipeListener) request(t *testing.T, method, path string, status int) string {
	r, err := http.NewRequestWithContext(t.Context(), method, "http://localhost"+path, nil)
	if err != nil {
		t.Error(err)
		return ""
	}
	r.Header.Set("Traceparent", "00-"+traceID+"-0123456789abcdef-01")
	response, err := (&http.Transport{DialContext: l.dial, DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		t.Error(err)
		return ""
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status {
		t.Errorf("%s: got %s, %v; want %d", path, response.Status, err, status)
	}
	return string(body)
}

func TestServiceIsObservedAndShutsDownGracefully(t *testing.T) {
	var logs strings.Builder
	log.SetOutput(&logs)
	spans := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSpanProcessor(spans)))

	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		l := make(pipeListener)
		var work sync.WaitGroup
		work.Go(func() {
			if err := serve(ctx, l, "mem:"); err != nil {
				t.Error(err)
			}
		})
		l.request(t, "POST", "/orders/%ff", http.StatusBadRequest)
		for _, status := range []int{http.StatusNoContent, http.StatusServiceUnavailable} { // a holder and a waiter
			work.Go(func() { l.request(t, "POST", "/orders/42", status) })
			synctest.Wait()
		}
		metrics := l.request(t, "GET", "/metrics", http.StatusOK)
		for _, want := range []string{`active_holds{group=""} 1`, `queued_requests{group=""} 1`} {
			if !strings.Contains(metrics, want) {
				t.Errorf("the metrics lack %s", want)
			}
		}
		stop()
		time.Sleep(time.Second)
		l.request(t, "POST", "/orders/43", http.StatusServiceUnavailable)
		work.Wait()
	})

	inTrace := make(map[string]int)
	for _, span := range spans.Ended() {
		if span.SpanContext().TraceID().String() == traceID {
			inTrace[span.Name()]++
		}
	}
	if inTrace["redlatch.acquire"] != 4 || inTrace["redlatch.hold"] != 1 {
		t.Errorf("the client's trace has %v, want 4 requests and 1 hold", inTrace)
	}
	if strings.Count(logs.String(), "WARN lock not acquired") != 1 {
		t.Errorf("want one warning, for the invalid name:\n%s", &logs)
	}
}
