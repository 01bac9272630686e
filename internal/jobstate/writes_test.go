package jobstate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/register"
	"github.com/redlatch/redlatch/lease"
)

// callsPerWrite is the number of calls that an uncontended update makes, at most.
const callsPerWrite = 6

func (b burst) writeTime() time.Duration { return callsPerWrite * b.store.roundTrip }

// start starts a run of job that has a lock of its own.
func (b burst) start(t *testing.T, job string, period int) (*redlatch.Held, *Recorder) {
	held, err := b.locks.TryLock(t.Context(), fmt.Sprint(job, "@", period), redlatch.Options{})
	wantErr(t, err, nil)
	return held, Of(b.locks).Start(t.Context(), job, held, Expectation{})
}

// inOneWrite calls writers in order while an earlier write of "job" is in flight. It returns their errors.
func (b burst) inOneWrite(t *testing.T, writers ...func() error) []error {
	errs := make([]error, len(writers))
	var calls sync.WaitGroup
	calls.Go(func() { _ = b.recordRun(t.Context(), 1, Expectation{})() })
	for i, write := range writers {
		synctest.Wait()
		calls.Go(func() { errs[i] = write() })
	}
	calls.Wait()
	return errs
}

// recordRun returns a writer that adds a successful run to the history of "job".
func (b burst) recordRun(ctx context.Context, fence uint64, expect Expectation) func() error {
	return func() error { return Of(b.locks).Record(ctx, "job", expect, Run{Fence: fence, Outcome: Succeeded}) }
}

func (b burst) wantFences(t *testing.T, want ...uint64) {
	t.Helper()
	var fences []uint64
	for _, r := range history(t, b.reader, "job").Runs {
		fences = append(fences, r.Fence)
	}
	slices.Sort(fences)
	if !slices.Equal(fences, want) {
		t.Errorf("the history has the runs %v, want %v", fences, want)
	}
}

func TestBusyJobDelaysNoOtherHistory(t *testing.T) {
	withBurst(t, func(t *testing.T, b burst) {
		began := time.Now()
		var runs sync.WaitGroup
		for i := range burstJobs {
			held, recorder := b.start(t, "busy", i)
			runs.Go(func() {
				_ = held.Unlock()
				if err := recorder.Finish(Result{Outcome: Succeeded}); err != nil {
					t.Errorf("run %d was not recorded: %v", i, err)
				}
			})
		}
		synctest.Wait()
		err := b.recordRun(t.Context(), 1, Expectation{})()
		if took := time.Since(began); err != nil || took > b.writeTime() {
			t.Errorf("the write of another job returned %v after %v, want success within %v", err, took, b.writeTime())
		}
		runs.Wait()
		if took, want := time.Since(began), 4*b.writeTime(); took > want {
			t.Errorf("the busy job's runs were recorded after %v, want %v", took, want)
		}
		h := history(t, b.reader, "busy")
		if slices.ContainsFunc(h.Runs, func(r Run) bool { return r.Outcome != Succeeded }) {
			t.Errorf("the busy job has the runs %+v, want only successes", h.Runs)
		}
	})
}

// A result that waited for the other run's start would appear abandoned meanwhile.
func TestResultDoesNotWaitForTheStartOfAnotherRun(t *testing.T) {
	for _, others := range []int{1, 3} {
		for _, gap := range []time.Duration{0, 15 * time.Millisecond, 100 * time.Millisecond} {
			withBurst(t, func(t *testing.T, b burst) {
				b.store.roundTrip = 10 * time.Millisecond
				held, recorder := b.start(t, "job", 0)
				time.Sleep(2 * startDelay)
				for i := range others {
					_, other := b.start(t, "job", i+1)
					defer func() { wantErr(t, other.Finish(Result{Outcome: Succeeded}), nil) }()
				}
				time.Sleep(gap)
				wantErr(t, held.Unlock(), nil)
				released := time.Now()
				wantErr(t, recorder.Finish(Result{Outcome: Succeeded}), nil)
				if took := time.Since(released); took > 2*b.writeTime() {
					t.Errorf("%v after %d other runs began, the result took %v", gap, others, took)
				}
				time.Sleep(2 * startDelay)
				runs := history(t, b.reader, "job").Runs
				if len(runs) != others+1 || runs[0].Outcome != Running {
					t.Errorf("the runs are %+v, want the starts of %d and one result", runs, others)
				}
			})
		}
	}
}

func TestEditWithoutAChangeFailsNoOther(t *testing.T) {
	withBurst(t, func(t *testing.T, b burst) {
		skip := func() error { return Of(b.locks).RecordSkip(t.Context(), "job") }
		errs := b.inOneWrite(t, skip, b.recordRun(t.Context(), 2, Expectation{}), skip, b.recordRun(t.Context(), 3, Expectation{}), skip)
		wantErr(t, errors.Join(errs...), nil)
		b.wantFences(t, 1, 2, 3)
	})
}

func TestCanceledRunIsNotInASharedWrite(t *testing.T) {
	withBurst(t, func(t *testing.T, b burst) {
		canceled := func() error {
			_, recorder := b.start(t, "job", 0)
			time.Sleep(b.writeTime())
			return recorder.Cancel()
		}
		wantErr(t, errors.Join(b.inOneWrite(t, canceled, b.recordRun(t.Context(), 2, Expectation{}))...), nil)
		b.wantFences(t, 1, 2)
	})
}

func TestSharedWriteFitsInARecord(t *testing.T) {
	withBurst(t, func(t *testing.T, b burst) {
		const lastFence = 100
		writers := []func() error{b.recordRun(t.Context(), 2, Expectation{})}
		for fence := uint64(3); fence <= lastFence; fence++ {
			run := Run{Fence: fence, Outcome: Failed, Reason: strings.Repeat("r", maxFailureReason), Output: strings.Repeat("o", MaxOutput)}
			writers = append(writers, func() error { return Of(b.locks).Record(t.Context(), "job", Expectation{}, run) })
		}
		wantErr(t, errors.Join(b.inOneWrite(t, writers...)...), nil)
		h := history(t, b.reader, "job")
		if h.LastSuccess.Fence != 2 || h.LastFailure.Fence != lastFence || len(h.LastFailure.Output) != MaxOutput {
			t.Errorf("the last success is %+v, and the last failure is %+v", h.LastSuccess, h.LastFailure)
		}
	})
}

func TestNewerFormatFailsEveryEdit(t *testing.T) {
	withBurst(t, func(t *testing.T, b burst) {
		const newer = `{"v":2}`
		record := b.reader.historyRecord("job")
		wantErr(t, b.reader.update(t.Context(), record, writeTimeout, func(register.Value) (string, time.Duration, error) {
			return newer, time.Hour, nil
		}), nil)
		for _, err := range b.inOneWrite(t, b.recordRun(t.Context(), 2, Expectation{}), b.recordRun(t.Context(), 3, Expectation{})) {
			wantErr(t, err, ErrFormat)
		}
		if v, err := b.reader.read(t.Context(), record); err != nil || v.Text != newer {
			t.Errorf("the record is %q, %v; want %q", v.Text, err, newer)
		}
	})
}

func TestCanceledWriterFailsNoOther(t *testing.T) {
	for calls := 1; calls < 2*callsPerWrite-2; calls++ { // before and during the shared write
		withBurst(t, func(t *testing.T, b burst) {
			limit := time.Duration(calls)*b.store.roundTrip - time.Millisecond
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			impatient := func() error {
				began := time.Now()
				err := b.recordRun(ctx, 2, Expectation{})()
				if took := time.Since(began); took != limit {
					t.Errorf("a writer with a limit of %v returned after %v", limit, took)
				}
				return err
			}
			errs := b.inOneWrite(t, impatient, b.recordRun(t.Context(), 3, Expectation{}))
			if !errors.Is(errs[0], redlatch.ErrUnavailable) || errs[1] != nil {
				t.Errorf("after %v, the writers returned %v, want only the first to fail", limit, errs)
			}
			if last := history(t, b.reader, "job").Runs[0]; last.Fence != 3 {
				t.Errorf("after %v, the latest run is %+v, want the patient writer's", limit, last)
			}
		})
	}
}

func TestSharedWriteIsRepeatedAfterAConflict(t *testing.T) {
	for calls := range 2 * callsPerWrite {
		withBurst(t, func(t *testing.T, b burst) {
			otherProcess := func() error {
				time.Sleep(time.Duration(calls)*b.store.roundTrip + time.Millisecond)
				return b.reader.Record(t.Context(), "job", Expectation{}, Run{Fence: 4, Outcome: Succeeded})
			}
			errs := b.inOneWrite(t, b.recordRun(t.Context(), 2, Expectation{}), b.recordRun(t.Context(), 3, Expectation{}), otherProcess)
			wantErr(t, errors.Join(errs...), nil)
			b.wantFences(t, 1, 2, 3, 4)
		})
	}
}

func TestWritersOfOneRecordFailTogetherInAnOutage(t *testing.T) {
	withBurst(t, func(t *testing.T, b burst) {
		b.store.hangs.Store(true)
		began := time.Now()
		for _, err := range b.inOneWrite(t, slices.Repeat([]func() error{b.recordRun(t.Context(), 2, Expectation{})}, 2*burstJobs)...) {
			if !driver.Outage(err) {
				t.Fatalf("a writer returned %v, want an outage", err)
			}
		}
		if took := time.Since(began); took != writeTimeout {
			t.Errorf("the writers failed after %v, want %v", took, writeTimeout)
		}
	})
}

func TestLateWriterKeepsItsTimeoutInASharedWrite(t *testing.T) {
	withBurst(t, func(t *testing.T, b burst) {
		b.store.hangs.Store(true)
		writeAfter := func(delay time.Duration) func() error {
			return func() error {
				time.Sleep(delay)
				began := time.Now()
				err := b.recordRun(t.Context(), 2, Expectation{})()
				if took := time.Since(began); took < writeTimeout || took > writeTimeout+lease.CallTimeout {
					t.Errorf("the writer that began after %v returned %v after %v", delay, err, took)
				}
				return err
			}
		}
		b.inOneWrite(t, writeAfter(0), writeAfter(4*time.Second), writeAfter(9*time.Second))
	})
}

func TestDeadShardFailsTheWritersOfOneRecordTogether(t *testing.T) {
	withBurst(t, func(t *testing.T, b burst) {
		b.store.isDown = func(name string) bool { return !strings.Contains(name, "healthy") }
		ctx, stop := context.WithCancel(t.Context())
		var healthy sync.WaitGroup
		defer healthy.Wait()
		defer stop()
		healthy.Go(func() {
			for ctx.Err() == nil {
				_ = Of(b.locks).Record(ctx, "healthy", Expectation{}, Run{Outcome: Succeeded})
			}
		})
		began := time.Now()
		b.inOneWrite(t, slices.Repeat([]func() error{b.recordRun(t.Context(), 2, Expectation{})}, burstJobs)...)
		if took, want := time.Since(began), 2*writeTimeout; took > want {
			t.Errorf("the writers failed after %v, want at most %v", took, want)
		}
	})
}
