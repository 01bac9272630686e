package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/jobrun"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/schedule"
)

const (
	pastRuns = 30
	day      = 24 * time.Hour

	failureOutput = "connecting to db-1\nread 1200 rows\nerror: connection reset by peer\n"
)

type sampleJob struct {
	name, command        string
	every, takes, expect time.Duration
	lastRun              time.Duration // how long ago the latest simulated run started
	hosts                int           // how many hosts run it during the demo
	failing              bool
	scheduled            bool // it is expected daily at the time of its runs
}

func (s *Store) startJobs(ctx context.Context) error {
	pastTheHour := time.Since(time.Now().Truncate(time.Hour))
	for _, j := range []sampleJob{
		{name: stuckJob, command: "export.sh", every: time.Hour, takes: 6 * time.Minute, expect: 6 * time.Hour, lastRun: 194 * time.Minute, hosts: 2},
		{name: "cache/warm", command: "warm.py", every: 6 * time.Second, takes: 3 * time.Second, expect: time.Minute, lastRun: 9 * time.Second, hosts: 1},
		{name: "feeds/import", command: "import.py", every: 30 * time.Second, takes: 4 * time.Second, lastRun: 34 * time.Second, hosts: 1, failing: true},
		{name: "mail/digest", command: "digest.sh", every: time.Minute, takes: 20 * time.Second, expect: 10 * time.Minute, lastRun: 80 * time.Second, hosts: 1},
		{name: "nightly/backup", every: day, takes: 42 * time.Minute, scheduled: true, lastRun: 7*time.Hour + pastTheHour},
		{name: "nightly/report", every: day, takes: 11 * time.Minute, expect: 25 * time.Hour, lastRun: 31 * time.Hour},
		{name: "search/reindex", command: "reindex.sh", every: 15 * time.Second, takes: 8 * time.Second, expect: time.Hour, lastRun: time.Minute, hosts: 1},
	} {
		if err := s.writeHistory(ctx, j); err != nil {
			return err
		}
		if err := s.schedule(ctx, j); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) writeHistory(ctx context.Context, j sampleJob) error {
	records := jobstate.New(s.Store, "")
	last, expect := time.Now().Add(-j.lastRun), jobstate.Expectation{Every: j.expect}
	if j.scheduled {
		const zone, offset = "Asia/Singapore", 8 * time.Hour // it has no daylight saving time
		at, err := schedule.Parse(fmt.Sprintf("0 %d * * *", last.UTC().Add(offset).Hour()), zone)
		if err != nil {
			return err
		}
		expect = jobstate.Expectation{At: at, Within: 2 * time.Hour}
	}
	for ago := pastRuns - 1; ago >= 0; ago-- {
		start := last.Add(-time.Duration(ago) * j.every)
		run := jobstate.Run{
			Fence: uint64(start.UnixMicro()), Start: start, Duration: about(j.takes), Outcome: jobstate.Succeeded, Host: fmt.Sprint("batch-", ago%3+1),
		}
		recentFailure := j.failing && ago < 3
		olderFailure := ago == len(j.name) // each job has one
		if recentFailure || olderFailure {
			run.Outcome, run.ExitCode, run.Duration = jobstate.Failed, 1, run.Duration/2
			run.Output = failureOutput
		}
		if j.every == day {
			if ago == 5 || ago == 6 { // its host was down
				continue
			}
			run.Period = start.UTC().Format(time.DateOnly)
		}
		if err := records.Record(ctx, j.name, expect, run); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) schedule(ctx context.Context, j sampleJob) error {
	for i := range j.hosts {
		locks, err := s.newClient("cron", fmt.Sprint("batch-", i+1), j.command)
		if err != nil {
			return err
		}
		s.repeat(ctx, j.every, func() error { return j.run(ctx, locks) })
	}
	return nil
}

// run runs the job once, and records it as the command would with --keep-output.
func (j sampleJob) run(ctx context.Context, locks *redlatch.Locker) error {
	run := jobrun.Run{
		Job: j.name, Pausable: true, History: true, Expect: jobstate.Expectation{Every: j.expect},
		Locker: locks, Records: jobstate.Of(locks), Warn: func(error) {},
	}
	held, err := run.Lock(ctx, true, func(ctx context.Context) (*redlatch.Held, error) {
		return locks.Lock(ctx, j.name, redlatch.Options{})
	})
	if err == nil {
		err = run.Admit(ctx, held)
	}
	if err != nil {
		return err
	}
	working, cancel := held.ContextWith(ctx)
	defer cancel()
	elapsed.Pause(working, about(j.takes))
	if j.failing {
		return run.Finish(held, jobrun.Result{Outcome: jobstate.Failed, ExitCode: 1, Output: failureOutput})
	}
	return run.Finish(held, jobrun.Result{Outcome: jobstate.Succeeded})
}
