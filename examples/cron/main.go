// Cron runs a robfig/cron job on one host per tick. The job obeys "redlatch pause" and appears in
// "redlatch history". Start several copies with the same REDLATCH_URL.
package main

import (
	"cmp"
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/lockslog"
	_ "github.com/redlatch/redlatch/redisstore/redisurl"
	"github.com/redlatch/redlatch/stores"
)

// holdAtLeast keeps a host with a slow clock from repeating a short run. Half the period tolerates
// the most skew: with more, a host with a fast clock could miss the next tick.
const holdAtLeast = 30 * time.Second

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, cmp.Or(os.Getenv("REDLATCH_URL"), "mem:")); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, url string) error {
	store, err := stores.Open(ctx, url, stores.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{Observer: lockslog.Observer(nil)})
	if err != nil {
		return err
	}
	log.Println("waiting for the next full minute")
	err = schedule(ctx, locks)
	grace, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return errors.Join(err, locks.Shutdown(grace))
}

// schedule runs the scheduler until ctx ends, then waits for the running jobs.
func schedule(ctx context.Context, locks *redlatch.Locker, options ...cron.Option) error {
	scheduler := cron.New(options...)
	report := jobs.Job{Locker: locks, Name: "examples/cron/report", Expect: 5 * time.Minute}
	if _, err := scheduler.AddFunc("* * * * *", exclusive(report, writeReport)); err != nil {
		return err
	}
	scheduler.Start()
	<-ctx.Done()
	<-scheduler.Stop().Done()
	return nil
}

// exclusive returns a task that calls fn unless another host has this tick or the job is paused.
// fn's context is canceled if the lock is lost.
func exclusive(job jobs.Job, fn func(context.Context, *redlatch.Held) error) func() {
	return func() {
		err := job.TryDo(context.Background(), redlatch.Options{HoldAtLeast: holdAtLeast}, fn)
		if err != nil && !errors.Is(err, redlatch.ErrHeld) && !errors.Is(err, redlatch.ErrSealed) {
			log.Printf("%s: %v", job.Name, err)
		}
	}
}

// writeReport simulates five seconds of work.
func writeReport(ctx context.Context, _ *redlatch.Held) error {
	select {
	case <-time.After(5 * time.Second):
		log.Println("wrote the report")
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
