package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/fence"
	"github.com/redlatch/redlatch/memstore"
)

// A service rejects a request from a paused holder after the next holder has written.
func Example_http() {
	var r fence.Register
	resource := func(req *http.Request) string { return req.URL.Path }
	service := httptest.NewServer(fence.Handler(&r, resource, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "written")
	})))
	defer service.Close()

	put := func(h fence.Hold) string {
		req, err := http.NewRequestWithContext(context.Background(), http.MethodPut, service.URL+"/report", http.NoBody)
		if err != nil {
			log.Fatal(err)
		}
		fence.SetHeader(req, h)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			log.Fatal(err)
		}
		defer res.Body.Close()
		return res.Status
	}
	paused, next := twoHolders()
	fmt.Println(put(paused))
	fmt.Println(put(next))
	fmt.Println(put(paused))
	// Output:
	// 200 OK
	// 200 OK
	// 412 Precondition Failed
}

var (
	locks *redlatch.Locker
	db    *sql.DB // any PostgreSQL driver
)

// This example adds a line to an order in one transaction. A stale holder changes nothing.
func ExampleGuardTx() {
	err := locks.Do(context.Background(), "orders/42", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // a no-op after Commit
		if err := fence.GuardTx(ctx, tx, "orders/42", fence.Of(held)); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "INSERT INTO lines (of, article) VALUES (42, 'lamp')"); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "UPDATE orders SET lines = lines + 1 WHERE id = 42"); err != nil {
			return err
		}
		return tx.Commit()
	})
	if errors.Is(err, fence.ErrStale) {
		log.Print("a later holder has already written")
	}
}

// object simulates an object in a store with conditional writes (If-Match), such as S3, GCS or
// Azure Blob Storage.
type object struct {
	etag int
	meta string // user metadata, written together with the data
	data string
}

var errChanged = errors.New("412 Precondition Failed")

func (o *object) put(ifMatch int, meta, data string) error {
	if o.etag != ifMatch {
		return errChanged
	}
	*o = object{o.etag + 1, meta, data}
	return nil
}

// An object's metadata holds the token of its last writer. Each write is conditional on the version
// that was read, and is retried if the object changed in between.
func Example_objectStore() {
	report := &object{meta: fence.Token{}.String()}
	write := func(h fence.Hold, data string) error {
		for {
			seen := *report // HEAD: the ETag and the metadata
			last, err := fence.Parse(seen.meta)
			if err != nil {
				return err
			}
			mine := fence.Of(h)
			if err := last.Admits(mine); err != nil {
				return err
			}
			err = report.put(seen.etag, mine.String(), data)
			if !errors.Is(err, errChanged) {
				return err
			}
		}
	}
	paused, next := twoHolders()
	fmt.Println(write(paused, "first"))
	fmt.Println(write(next, "second"))
	fmt.Println(errors.Is(write(paused, "late"), fence.ErrStale), report.data)
	// Output:
	// <nil>
	// <nil>
	// true second
}

// twoHolders returns a holder that lost its lock while paused, and its successor.
func twoHolders() (paused, next *redlatch.Held) {
	locks, err := redlatch.New(memstore.New(), redlatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	acquire := func() *redlatch.Held {
		held, err := locks.TryLock(context.Background(), "report", redlatch.Options{})
		if err != nil {
			log.Fatal(err)
		}
		return held
	}
	paused = acquire()
	_ = paused.Unlock() // simulates an expiry that the holder has not noticed
	return paused, acquire()
}
