package docs

import (
	"context"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	_ "github.com/redlatch/redlatch/redisstore/redisurl"
	"github.com/redlatch/redlatch/stores"
)

// The HTTP handler in docs/go/README.md.
var _ = func(ctx context.Context) error {
	store, err := stores.Open(ctx, "redis://localhost:6379", stores.Options{}) // or "mem:", without a server
	if err != nil {
		return err
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		return err
	}
	http.Handle("POST /orders/{id}", orderHandler(locks))
	return http.ListenAndServe("localhost:8080", nil)
}

func orderHandler(locks *redlatch.Locker) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		id := r.PathValue("id")
		held, err := locks.Lock(r.Context(), "orders/"+redlatch.Escape(id), redlatch.Options{MaxWait: 5 * time.Second})
		if err != nil { // the order is busy or the store is down, so a retry is safe
			log.Print(err)
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
		defer func() {
			if err := held.Unlock(); err != nil {
				log.Print(err)
			}
		}()
		done, err := isProcessed(held.Context(), id)
		if err == nil && !done {
			err = processOrder(held.Context(), id)
		}
		if err != nil {
			log.Print(err)
			http.Error(w, "the order may be incomplete", http.StatusInternalServerError)
		}
	}
}

// processed counts how often each order was processed.
var processed struct {
	sync.Mutex
	times map[string]int
}

func isProcessed(_ context.Context, id string) (bool, error) {
	processed.Lock()
	defer processed.Unlock()
	return processed.times[id] > 0, nil
}

// processOrder takes a second longer than the handler waits for the lock.
func processOrder(ctx context.Context, id string) error {
	time.Sleep(6 * time.Second)
	processed.Lock()
	defer processed.Unlock()
	processed.times[id]++
	return ctx.Err()
}

func TestHandlerProcessesAnOrderOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		processed.times = make(map[string]int)
		store, err := stores.Open(t.Context(), "mem:", stores.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		handler := orderHandler(locker(t, store))
		var requests sync.WaitGroup
		for i, test := range []struct {
			after  time.Duration
			id     string
			status int
		}{
			{0, "42", http.StatusOK},
			{0, "42", http.StatusServiceUnavailable},
			{2 * time.Second, "42", http.StatusOK},
			{0, "any\ntext", http.StatusOK},
		} {
			requests.Go(func() {
				time.Sleep(test.after)
				w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
				r.SetPathValue("id", test.id)
				handler(w, r)
				if w.Code != test.status {
					t.Errorf("request %d: status %d, want %d", i, w.Code, test.status)
				}
			})
			synctest.Wait()
		}
		requests.Wait()
		if want := map[string]int{"42": 1, "any\ntext": 1}; !maps.Equal(processed.times, want) {
			t.Errorf("processed %v, want %v", processed.times, want)
		}
	})
}
