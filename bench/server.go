//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A server is the target of a scenario.
type server struct {
	*servertest.RedisServer

	addr     string // the address that clients dial, which may be a relay
	cleanups *[]func()
}

// atEnd registers f to run after the scenario, in reverse order of registration.
func (s server) atEnd(f func()) { *s.cleanups = append(*s.cleanups, f) }

// another starts an additional server for the duration of the scenario.
func (s server) another(config servertest.RedisConfig) (server, error) {
	started, err := servertest.StartRedis(context.Background(), config)
	if err != nil {
		return server{}, err
	}
	s.atEnd(started.Close)
	return server{started, started.Addr(), s.cleanups}, nil
}

// A serverUsage is a server's cumulative work.
type serverUsage struct {
	commands int
	cpu      time.Duration
}

// usage returns the server's work so far, excluding the benchmark's INFO commands.
func (s server) usage() serverUsage {
	var b serverUsage
	for name, calls := range s.CommandStats() {
		if name != "info" {
			b.commands += calls
		}
	}
	usage := s.Info("cpu")
	for _, part := range []string{"used_cpu_user", "used_cpu_sys"} {
		seconds, _ := strconv.ParseFloat(usage[part], 64) // every server reports it
		b.cpu += time.Duration(seconds * float64(time.Second))
	}
	return b
}

// measure runs a load and adds the server's cost per lock to its figures. If a worker failed, it
// returns both the figures and the error.
func (s server) measure(run func() (sample, error)) (figures, error) {
	before := s.usage()
	result, err := run()
	if err != nil {
		return nil, err
	}
	after, f := s.usage(), result.figures()
	if n := float64(result.all()); n > 0 {
		f[commands] = float64(after.commands-before.commands) / n
		f[cpu] = float64(after.cpu-before.cpu) / n
	}
	return f, result.err()
}

// each runs the same load with every library.
func each(libs []library, clients int, workload load) opener {
	return func(s server) ([]contender, error) {
		return s.contenders(libs, clients, workload, func(l load, d time.Duration) (figures, error) {
			return s.measure(func() (sample, error) { return l.run(d) })
		})
	}
}

// contenders connects the given number of clients of each library.
func (s server) contenders(libs []library, clients int, workload load, round func(load, time.Duration) (figures, error)) (all []contender, err error) {
	for _, lib := range libs {
		l := workload
		if l.lockers, err = lib.connect(s, clients); err != nil {
			return nil, err
		}
		all = append(all, contender{lib.name, func(d time.Duration) (figures, error) { return round(l, d) }})
	}
	return all, nil
}

// connect opens clients for the duration of the scenario. It warms them up, so that dialing and
// script loading are not measured.
func (lib library) connect(s server, clients int) ([]locker, error) {
	all, errs := make([]locker, clients), make([]error, clients)
	var connecting sync.WaitGroup
	for i := range clients {
		l, err := lib.open(s.addr)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", lib.name, err)
		}
		s.atEnd(l.Close)
		all[i] = l
		connecting.Go(func() { errs[i] = warmUp(l, fmt.Sprint("first/", i)) })
	}
	connecting.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("%s: %w", lib.name, err)
	}
	return all, nil
}

// warmUp acquires and releases a lock. It retries because the first call can time out on a busy
// machine.
func warmUp(l locker, name string) error {
	for end := time.Now().Add(servertest.Patience); ; <-time.After(100 * time.Millisecond) {
		unlock, err := l.Lock(context.Background(), name)
		if err == nil {
			err = unlock()
		}
		if err == nil || time.Now().After(end) {
			return err
		}
	}
}
