//go:build unix

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/schedule"
	"github.com/redlatch/redlatch/stores"
)

// The same job is written in Go, for the command and in Python (testdata/job.py). Its arguments are
// its name and how many seconds it retries an outage. It prints "started", and then obeys a line of
// input: "ok", "fail", or "step" to run a nested job. If it is refused, it prints "paused" or
// "unavailable".

const shellJob = `exec "$0" once -q --slot s --keep 30d --ttl 10m -E 75 --retry-start "$2" --expect-at "0 2 * * 1-5" --tz Asia/Tokyo --expect-within 2h "$1" sh -c '
	trap "exit 0" INT
	echo started
	read order
	case $order in
	fail) exit 3 ;;
	step) "$0" once --slot s --keep 30d --ttl 10m "$1-step" echo step ;;
	esac' "$0" "$1"`

func init() {
	if len(os.Args) != 4 || os.Args[1] != "go-job" {
		return
	}
	switch err := goJob(os.Args[2], os.Args[3]); {
	case errors.Is(err, jobs.ErrPaused):
		fmt.Println("paused")
	case errors.Is(err, redlatch.ErrUnavailable):
		fmt.Println("unavailable")
	case err != nil:
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(0)
}

func goJob(name, retry string) error {
	retryFor, err := time.ParseDuration(retry + "s")
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	store, err := stores.Open(ctx, os.Getenv(urlVariable), stores.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		return err
	}
	defer func() { _ = locks.Close(context.Background()) }()
	job := jobs.Job{Locker: locks, Name: name, KeepError: true, ExpectAt: schedule.MustParse("0 2 * * 1-5", "Asia/Tokyo"), ExpectWithin: 2 * time.Hour}
	slot, o := once.Slot("s", time.Hour), once.Options{Lock: redlatch.Options{TTL: 10 * time.Minute, RetryFor: retryFor}}
	_, err = job.Once(ctx, slot, o, func(ctx context.Context, _ *redlatch.Held) (string, error) {
		fmt.Println("started")
		orders := make(chan string, 1)
		go func() {
			var order string
			_, _ = fmt.Scanln(&order)
			orders <- order
		}()
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case order := <-orders:
			switch order {
			case "fail":
				return "", errors.New("disk full")
			case "step":
				return jobs.Job{Locker: locks, Name: name + "-step", NoHistory: true}.Once(ctx, slot, o, func(context.Context, *redlatch.Held) (string, error) {
					_, err := fmt.Println("step")
					return "", err
				})
			}
			return "", nil
		}
	})
	return err
}

var languages = []string{"go", "command", "python"}

// scenarioJob is a process that runs the job.
type scenarioJob struct {
	*proc

	language, name string
	store          string // for observers
	orders         io.Writer
}

func startScenarioJob(t *testing.T, language, store, through, retry string) *scenarioJob {
	t.Helper()
	name := "jobs/" + language
	cmd := map[string]*exec.Cmd{
		"go":      exec.Command(binary, "go-job", name, retry),
		"command": exec.Command("sh", "-c", shellJob, binary, name, retry),
		"python":  exec.Command("python3", "testdata/job.py", name, retry),
	}[language]
	cmd.Env = environ(urlVariable+"="+through, "REDLATCH_BIN="+binary, "PYTHONPATH=../../../python/src")
	orders, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	j := &scenarioJob{&proc{t: t, cmd: cmd, ended: make(chan struct{})}, language, name, store, orders}
	j.run()
	return j
}

// order ignores errors, because a job that has lost its lock may have exited.
func (j *scenarioJob) order(line string) { _, _ = fmt.Fprintln(j.orders, line) }

func (j *scenarioJob) breakLock() *proc {
	return start(j.t, j.store, "break", j.name, "--now", "--yes", "--reason", "stuck")
}

// printed returns what the job printed. The command reports a refusal with its exit code.
func (j *scenarioJob) printed() string {
	refusal := map[int]string{codeHeld: "paused", codeUnavailable: "unavailable"}[j.code()]
	return strings.Join(strings.Fields(j.out.String()+refusal), " ")
}

// lockState returns what is-held, who and once --status report.
func (j *scenarioJob) lockState() string {
	status := document(j.t, start(j.t, j.store, "once", "--slot", "s", "--status", "--json", j.name).want(0).out.String())
	return fmt.Sprintf("is-held=%v who=%v status=%v failure=%v",
		start(j.t, j.store, "is-held", j.name).code() == 0,
		strings.Contains(start(j.t, j.store, "who", j.name).want(0).out.String(), j.name+"@s is HELD"),
		status["state"], status["last_failure"] != nil)
}

// history returns the job's state, the outcome of its last run, and the reason.
func (j *scenarioJob) history() (state, reason string) {
	all := jobsOf(j.t, j.store, j.name)
	if len(all) == 0 {
		return "none", ""
	}
	last := all[0].Runs[0]
	return all[0].State + "/" + last.Outcome, *cmp.Or(last.Reason, new(""))
}

func (j *scenarioJob) waitForHistory(want string) {
	servertest.Eventually(j.t, waitTimeout, "the history of "+j.name+" to be "+want, func() bool {
		got, _ := j.history()
		return got == want
	})
}

// metrics returns the job's gauges. A time is reduced to its presence.
func (j *scenarioJob) metrics(page string) string {
	var got []string
	for _, m := range regexp.MustCompile(`(?m)^redlatch_job_(failed|paused|deadline|last_success)(_timestamp_seconds)?\{.*"`+j.name+`".*\} (.+)$`).FindAllStringSubmatch(page, -1) {
		if m[3] != "0" {
			got = append(got, m[1])
		}
	}
	slices.Sort(got)
	return strings.Join(got, " ")
}

// scenarioStores return an empty store, and a function that makes it unavailable at the returned URL.
var scenarioStores = map[string]func(*testing.T) (string, func() (url string, restore func())){
	"redis": func(t *testing.T) (string, func() (string, func())) { return refusable(t, redisURL(t), shared.Addr()) },
	"postgres": func(t *testing.T) (string, func() (string, func())) {
		return refusable(t, postgresURL(t), database().Addr())
	},
	"file": func(t *testing.T) (string, func() (string, func())) {
		dir := t.TempDir()
		return "file:" + dir, func() (string, func()) { return "file:" + dir, lockShards(t, dir) }
	},
}

func refusable(t *testing.T, url, addr string) (string, func() (string, func())) {
	return url, func() (string, func()) {
		r := relay.Start(t, addr)
		r.Refuse(true)
		return strings.Replace(url, addr, r.Addr(), 1), func() {}
	}
}

// lockShards blocks a file store, as a process does that is stopped during an update.
func lockShards(t *testing.T, dir string) (unlock func()) {
	var files []*os.File
	for i := range 64 {
		f, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf("lock-%02x", i)), os.O_RDWR|os.O_CREATE, 0o600)
		if err == nil {
			err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
		}
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	return func() {
		for _, f := range files {
			_ = errors.Join(syscall.Flock(int(f.Fd()), syscall.LOCK_UN), f.Close())
		}
	}
}

type scenario struct {
	paused, down bool               // before the job is requested
	act          func(*scenarioJob) // while it runs; nil if it must not start

	// What all languages must report afterward.
	printed, status, history, metrics string
	reason                            string // a regular expression for LANGUAGE:REASON
}

const (
	statusDone   = "status=done failure=false"
	statusFailed = "status=never failure=true"
	statusNone   = "status=never failure=false"
)

var scenarios = map[string]scenario{
	"success": {
		act:     func(j *scenarioJob) { j.order("ok") },
		printed: "started", status: statusDone, history: "ok/ok", metrics: "deadline last_success",
	},
	"failure": {
		act:     func(j *scenarioJob) { j.order("fail") },
		printed: "started", status: statusFailed, history: "failed/failed", metrics: "deadline failed",
		reason: `go:disk full|command:|python:OSError at job\.py:\d+: disk full`, // the command has its exit code
	},
	"crash": {
		act: func(j *scenarioJob) {
			j.waitForHistory("running/running")
			j.signal(syscall.SIGKILL)
			if j.code(); j.language != "python" { // its agent releases the lock
				j.breakLock().code() // instead of waiting for the lease
			}
			j.waitForHistory("failed/abandoned")
		},
		printed: "started", status: statusNone, history: "failed/abandoned", metrics: "deadline failed",
	},
	"loss": {
		act:     func(j *scenarioJob) { j.breakLock().want(0); j.order("ok") },
		printed: "started", status: statusFailed, history: "failed/lost", metrics: "deadline failed",
		reason: `\w+:lock "jobs/\w+@s" lost: .+`,
	},
	"interruption": {
		act:     func(j *scenarioJob) { j.signal(syscall.SIGINT) },
		printed: "started", status: statusFailed, history: "failed/interrupted", metrics: "deadline failed",
		reason: `go:context canceled|command:interrupted by SIGINT|python:KeyboardInterrupt at job\.py:\d+`,
	},
	"pause": {
		paused:  true,
		printed: "paused", status: statusNone, history: "paused/ok", metrics: "last_success paused",
	},
	"nested job": {
		act: func(j *scenarioJob) {
			start(j.t, j.store, "pause", "jobs/", "--for", "1h").want(0)
			j.order("step")
		},
		printed: "started step", status: statusDone, history: "paused/ok", metrics: "deadline last_success paused",
	},
	"outage": {
		down:    true,
		printed: "unavailable", status: statusNone, history: "none",
	},
}

// Whichever language a job is written in, operators must see the same thing.
func TestJobScenarios(t *testing.T) {
	t.Parallel()
	for kind, open := range scenarioStores {
		for name, s := range scenarios {
			t.Run(kind+"/"+name, func(t *testing.T) {
				t.Parallel()
				store, interrupt := open(t)
				s.run(t, store, interrupt)
			})
		}
		runScheduleScenarios(t, kind, scheduleScenarios)
	}
	runScheduleScenarios(t, "redis", redisScheduleScenarios)
}

func (s scenario) run(t *testing.T, store string, interrupt func() (string, func())) {
	through, retry, restore := store, "60", func() {}
	switch {
	case s.down:
		through, restore = interrupt()
		retry = "0"
	case s.paused:
		for _, language := range languages {
			start(t, store, "run", "--history", "jobs/"+language, "true").want(0)
		}
		start(t, store, "pause", "jobs/", "--for", "1h").want(0)
	}
	var all []*scenarioJob
	for _, language := range languages {
		all = append(all, startScenarioJob(t, language, store, through, retry))
	}
	check := func(j *scenarioJob, what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %s: got %q, want %q; stderr %q", j.language, what, got, want, j.err.String())
		}
	}
	if s.act != nil {
		for _, j := range all {
			j.waitFor(&j.out, "started")
			check(j, "while running", j.lockState(), "is-held=true who=true status=running failure=false")
		}
		for _, j := range all {
			s.act(j)
		}
	}
	for _, j := range all {
		check(j, "output", j.printed(), s.printed)
	}
	restore()
	page := startExporter(t, store).waitForText("metrics", "redlatch_store_up 1")
	for _, j := range all {
		check(j, "afterward", j.lockState(), "is-held=false who=false "+s.status)
		check(j, "metrics", j.metrics(page), s.metrics)
		history, reason := j.history()
		check(j, "history", history, s.history)
		if !regexp.MustCompile("^(" + cmp.Or(s.reason, `\w+:`) + ")$").MatchString(j.language + ":" + reason) {
			t.Errorf("%s: reason %q, want %q", j.language, reason, s.reason)
		}
		if s.act != nil {
			check(j, "schedule", fmt.Sprint(jobsOf(t, store, j.name)[0].Schedule), "&{0 2 * * 1-5 Asia/Tokyo 7200000}")
		}
	}
}
