//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
)

const markWord = "dedup" // occurs in the name of every mark and of no other record

// expiredMarks measures what once.Mark keys leave behind: goroutines and watches while the marking
// client is still open, then records while only short commands use the store.
//
// Stores keep a name's last fence for minutes, so all stores wait for their cleanup concurrently.
func expiredMarks(kinds []storeKind, sizes []int, settle time.Duration) scenario {
	columns := []metric{duration, stored, goroutinesLeft, watchesLeft, recordsLeft, cleanup, failed}
	return scenario{columns: columns, base: sized(kinds[0], sizes[0]), maxRounds: 1, open: func(s server) (all []contender, err error) {
		redlatch, err := buildCommand()
		if err != nil {
			return nil, err
		}
		t, end := servertest.Alone()
		s.atEnd(end)
		var runs []*markRun
		for _, kind := range kinds {
			for _, n := range sizes {
				r := &markRun{deployment: kind.start(t), figures: make(figures)}
				if err := r.mark(n, settle/4); err != nil {
					return nil, fmt.Errorf("%s: %w", kind.name, err)
				}
				runs = append(runs, r)
				all = append(all, contender{sized(kind, n), func(time.Duration) (figures, error) { return r.figures, r.err }})
			}
		}
		var waiting sync.WaitGroup
		for _, r := range runs {
			waiting.Go(func() { r.err = errors.Join(r.err, r.awaitCleanup(redlatch, 15*settle)) })
		}
		waiting.Wait()
		return all, nil
	}}
}

// A markRun is the measurement of one store at one size.
type markRun struct {
	deployment
	figures figures
	err     error
}

// mark sets n marks that expire after 5 s, and counts the client's resources after the given wait.
func (r *markRun) mark(n int, wait time.Duration) error {
	l, err := r.connect()
	if err != nil {
		return err
	}
	defer l.Close()
	goroutines, start := runtime.NumGoroutine(), time.Now()
	r.figures[failed], r.err = parallel(n, 16, func(i int) error {
		_, err := once.Mark(context.Background(), l.locks, fmt.Sprint(markWord, i), once.Every(5*time.Second))
		return err
	})
	r.figures[duration] = float64(time.Since(start))
	records, err := r.records(markWord)
	if err != nil {
		return err
	}
	r.figures[stored] = float64(records)

	time.Sleep(wait)
	r.figures[goroutinesLeft] = float64(max(runtime.NumGoroutine()-goroutines, 0))
	if r.watches != nil {
		watches, err := r.watches()
		if err != nil {
			return err
		}
		r.figures[watchesLeft] = float64(watches)
	}
	return nil
}

// awaitCleanup runs a short command every 10 s until no record of a mark is left or timeout passes.
func (r *markRun) awaitCleanup(redlatch command, timeout time.Duration) error {
	for start := time.Now(); ; time.Sleep(10 * time.Second) {
		if _, err := redlatch.run(r.url, "run", "job", "--", "true"); err != nil {
			return err
		}
		left, err := r.records(markWord)
		if err != nil {
			return err
		}
		r.figures[recordsLeft], r.figures[cleanup] = float64(left), float64(time.Since(start))
		if left == 0 || time.Since(start) > timeout {
			return nil
		}
	}
}
