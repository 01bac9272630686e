package jobs_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

const day = 24 * time.Hour

// multiples is the schedule of the multiples of a duration. Virtual time begins at midnight.
type multiples time.Duration

func (m multiples) Cron() (expr, zone string) { return time.Duration(m).String(), "UTC" }

func (m multiples) Next(t time.Time) time.Time {
	return t.Truncate(time.Duration(m)).Add(time.Duration(m))
}

func readHistory(t *testing.T, job jobs.Job) *jobstate.History {
	t.Helper()
	parse := func(expr, _ string) (jobstate.Schedule, error) {
		d, err := time.ParseDuration(expr)
		return multiples(d), err
	}
	h, err := jobstate.Of(job.Locker).WithParser(parse).History(t.Context(), job.Name)
	wantErr(t, err, nil)
	return h
}

func wantLate(t *testing.T, job jobs.Job, want bool) {
	t.Helper()
	if h := readHistory(t, job); h.Late() != want {
		t.Errorf("at %v: late is %v, with the deadline %v", h.Now.UTC(), !want, h.Deadline().UTC())
	}
}

// wantMissed compares the missed times, in hours since the first run.
func wantMissed(t *testing.T, job jobs.Job, want ...float64) {
	t.Helper()
	h := readHistory(t, job)
	var got []float64
	for _, at := range h.Missed(time.Time{}, h.Now) {
		got = append(got, at.Sub(h.First).Hours())
	}
	if !slices.Equal(got, want) {
		t.Errorf("missed the hours %v, want %v", got, want)
	}
}

func runOnce(t *testing.T, job jobs.Job, w once.Window, result error) error {
	_, err := job.Once(t.Context(), w, once.Options{KeepFailed: true}, func(context.Context, *redlatch.Held) (string, error) { return "", result })
	return err
}

func TestCalendarPeriodThatSucceededIsNotLate(t *testing.T) {
	for _, e := range []jobs.Job{{ExpectAt: multiples(2 * time.Hour)}, {Expect: time.Hour}} {
		synctest.Test(t, func(t *testing.T) {
			manual, daily := newJob(t, memstore.New()), once.Per(once.Day, nil)
			job := manual
			job.Expect, job.ExpectAt = e.Expect, e.ExpectAt
			wantErr(t, runOnce(t, job, daily, nil), nil)
			time.Sleep(day - time.Minute)
			wantLate(t, job, false)
			time.Sleep(time.Minute)
			wantErr(t, runOnce(t, manual, daily, nil), nil)
			time.Sleep(day - time.Minute)
			wantLate(t, job, false)
			wantMissed(t, job)

			time.Sleep(time.Minute + time.Hour)
			time.Sleep(time.Second)
			wantLate(t, job, true)
		})
	}
}

func TestSkipMeetsScheduleOnlyAfterSuccess(t *testing.T) {
	for _, w := range []once.Window{once.Slot("s", day), once.Every(day), once.Per(once.Day, nil)} {
		for _, result := range []error{nil, errJob} {
			synctest.Test(t, func(t *testing.T) {
				job := newJob(t, memstore.New())
				job.ExpectAt = multiples(2 * time.Hour)
				wantErr(t, runOnce(t, job, w, result), result)
				for range 2 {
					time.Sleep(2 * time.Hour)
					wantErr(t, runOnce(t, job, w, nil), once.ErrDone)
				}
				time.Sleep(90 * time.Minute)
				wantLate(t, job, result != nil)
			})
		}
	}
}

func TestPausedRunIsNotMissed(t *testing.T) {
	for name, e := range map[string]jobs.Job{"schedule": {ExpectAt: multiples(2 * time.Hour)}, "interval": {Expect: 2 * time.Hour}} {
		for _, started := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				t.Log(name, started)
				job := newJob(t, memstore.New())
				job.Expect, job.ExpectAt = e.Expect, e.ExpectAt
				records := jobstate.Of(job.Locker)
				run := func() error { return job.Do(t.Context(), redlatch.Options{}, succeed) }
				wantErr(t, run(), nil)
				time.Sleep(3*time.Hour + 30*time.Minute)
				_, err := records.Pause(t.Context(), job.Name, 4*time.Hour, "ops", "")
				wantErr(t, err, nil)
				time.Sleep(30 * time.Minute)
				for range 2 {
					if started {
						wantErr(t, run(), jobs.ErrPaused)
					}
					time.Sleep(2 * time.Hour)
				}
				wantErr(t, run(), nil)
				for i := 0; started && i < 20; i++ { // the table forgets the pause
					pause(t, job)
				}
				wantMissed(t, job, 2)
			})
		}
	}
}

// collectWarnings returns a function that checks and clears the job's warnings.
func collectWarnings(t *testing.T, job *jobs.Job) func(parts ...string) {
	var warnings []string
	job.Warn = func(err error) { warnings = append(warnings, err.Error()) }
	return func(parts ...string) {
		t.Helper()
		lacks := func(part string) bool { return !strings.Contains(warnings[0], part) }
		if len(warnings) != min(len(parts), 1) || slices.ContainsFunc(parts, lacks) {
			t.Errorf("warnings %q, want %q", warnings, parts)
		}
		warnings = nil
	}
}

func TestReplacedScheduleWarnsAndDoesNotApplyToThePast(t *testing.T) {
	for _, length := range []time.Duration{0, time.Minute} { // a long run also records its start
		synctest.Test(t, func(t *testing.T) {
			job := newJob(t, memstore.New())
			wantWarning := collectWarnings(t, &job)
			run := func(at jobs.Schedule) {
				job.ExpectAt = at
				wantErr(t, job.Do(t.Context(), redlatch.Options{}, func(context.Context, *redlatch.Held) error {
					time.Sleep(length)
					return nil
				}), nil)
			}
			run(multiples(day))
			run(nil)
			run(multiples(day))
			wantWarning()
			time.Sleep(day)
			run(multiples(time.Hour))
			wantWarning(`"24h0m0s"`, `"1h0m0s"`, "one schedule")
			wantMissed(t, job)
		})
	}
}

// namedZone is a schedule that reports another zone for the same times.
type namedZone struct {
	multiples

	zone string
}

func (s namedZone) Cron() (expr, zone string) {
	expr, _ = s.multiples.Cron()
	return expr, s.zone
}

func TestAnotherNameForTheZoneNeitherWarnsNorHidesMissedRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := newJob(t, memstore.New())
		wantWarning := collectWarnings(t, &job)
		for _, zone := range []string{"UTC", "Etc/UTC"} {
			job.ExpectAt = namedZone{multiples: multiples(day), zone: zone}
			wantErr(t, job.Do(t.Context(), redlatch.Options{}, func(context.Context, *redlatch.Held) error { return nil }), nil)
			time.Sleep(2 * day)
		}
		wantWarning()
		wantMissed(t, job, 24, 72)
	})
}

func TestSkipJustBeforeWindowEndsWarnsAndIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job, w := newJob(t, memstore.New()), once.Every(2*time.Hour)
		job.ExpectAt = multiples(2 * time.Hour)
		wantWarning := collectWarnings(t, &job)
		time.Sleep(time.Second)
		wantErr(t, runOnce(t, job, w, nil), nil)
		time.Sleep(2*time.Hour - time.Second - time.Minute)
		wantErr(t, runOnce(t, job, w, nil), once.ErrDone)
		wantWarning()
		time.Sleep(time.Minute)
		wantErr(t, runOnce(t, job, w, nil), once.ErrDone)
		wantWarning("1s before", "shorter")
		time.Sleep(90 * time.Minute)
		wantLate(t, job, true)
	})
}
