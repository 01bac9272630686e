//go:build unix

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/stores"
)

// In an incident, an operator pauses, resumes and breaks a job by pasting the suggested commands. The
// job prints "started", and fails at the end of its input. The default store is another one, so a
// command that lacks a flag has no effect on the job.

// incidentJob needs quotes in a shell.
const incidentJob = `nightly/App\Mail $1`

// A selection is the flags and variables that select a store or a namespace.
type selection struct{ flags, env []string }

func (s selection) with(other selection) selection {
	return selection{flags: slices.Concat(s.flags, other.flags), env: slices.Concat(s.env, other.env)}
}

var storeSelections = map[string]func(*incident) selection{
	"variable": func(i *incident) selection { return selection{env: []string{urlVariable + "=" + i.url}} },
	"flag":     func(i *incident) selection { return selection{flags: []string{"--store", i.url}} },
	"named variable": func(i *incident) selection {
		return selection{flags: []string{"--store", "env:LOCKS"}, env: []string{"LOCKS=" + i.url}}
	},
	"file": func(i *incident) selection {
		return selection{flags: []string{"--config", i.writeFile("my locks.toml", fmt.Sprintf("store = %q", i.url))}}
	},
	"file variable": func(i *incident) selection {
		return selection{env: []string{"REDLATCH_CONFIG=" + i.writeFile("my locks.toml", fmt.Sprintf("store = %q", i.url))}}
	},
	"profile":          func(*incident) selection { return selection{flags: []string{"--profile", "staging"}} },
	"profile variable": func(*incident) selection { return selection{env: []string{"REDLATCH_PROFILE=staging"}} },
	"key template": func(i *incident) selection {
		template := fmt.Sprintf("t%d:{name}:lock", storeCount.Add(1))
		i.url = shared.URL() + "?key_template=" + url.QueryEscape(template)
		return selection{flags: []string{"--store", shared.URL(), "--key-template", template}}
	},
}

var namespaceSelections = map[string]func(*incident) selection{
	"none":     nil,
	"flag":     func(*incident) selection { return selection{flags: []string{"--namespace", "shop"}} },
	"variable": func(*incident) selection { return selection{env: []string{"REDLATCH_NAMESPACE=shop"}} },
	"file":     func(i *incident) selection { return i.userConfig(`namespace = "shop"`) },
}

const ignoringKind = "Python without pause"

var jobKinds = map[string]func(*incident) *exec.Cmd{
	"run":  func(i *incident) *exec.Cmd { return i.commandJob("run") },
	"once": func(i *incident) *exec.Cmd { return i.commandJob("once", "--per", "day", "--tz", "UTC") },
	"scheduled": func(i *incident) *exec.Cmd {
		return i.commandJob("once", "-n", "--schedule", nightlyCron, "--tz", "Europe/Berlin", "--attempts", "9")
	},
	"Python": func(i *incident) *exec.Cmd {
		return i.programJob("python3", "testdata/failing.py", incidentJob, "obey")
	},
	ignoringKind: func(i *incident) *exec.Cmd {
		return i.programJob("python3", "testdata/failing.py", incidentJob, "ignore")
	},
	"Go": func(i *incident) *exec.Cmd { return i.programJob(binary, "go-failing-job", i.prefix) },
}

func init() {
	if len(os.Args) == 3 && os.Args[1] == "go-failing-job" {
		fmt.Fprintln(os.Stderr, goFailingJob(os.Args[2]))
		os.Exit(1)
	}
}

func goFailingJob(prefix string) error {
	ctx := context.Background()
	store, err := stores.Open(ctx, os.Getenv(urlVariable), stores.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{Prefix: prefix})
	if err != nil {
		return err
	}
	defer func() { _ = locks.Close(ctx) }()
	o := redlatch.Options{TTL: 10 * time.Minute, RetryFor: waitTimeout}
	return jobs.Job{Locker: locks, Name: incidentJob}.TryDo(ctx, o, func(context.Context, *redlatch.Held) error {
		fmt.Println("started")
		_, err := io.ReadAll(os.Stdin)
		return errors.Join(errors.New("disk full"), err)
	})
}

type incident struct {
	t                 *testing.T
	url, prefix, kind string

	store     selection // without the namespace
	operator  selection // with it
	dashboard exporter
}

func newIncident(t *testing.T, store, namespace, kind string) *incident {
	i := &incident{t: t, url: redisURL(t), kind: kind}
	i.store = i.userConfig("").with(storeSelections[store](i))
	i.operator = i.store
	if selectNamespace := namespaceSelections[namespace]; selectNamespace != nil {
		i.prefix, i.operator = "shop/", i.store.with(selectNamespace(i))
	}
	p := i.start(i.operator, "serve", "--json", "--listen", "127.0.0.1:0", "--refresh", "200ms")
	i.dashboard = exporter{p, document(t, p.waitFor(&p.out, "\n").out.String())["url"].(string)}
	return i
}

// writeFile writes a file in a new directory, and returns its path.
func (i *incident) writeFile(name, text string) string {
	path := filepath.Join(i.t.TempDir(), name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		i.t.Fatal(err)
	}
	return path
}

// userConfig selects a user's file with the given setting, an unused default store and a profile.
func (i *incident) userConfig(setting string) selection {
	const name = "redlatch/config.toml"
	path := i.writeFile(name, fmt.Sprintf("%s\nstore = %q\n[profile.staging]\nstore = %q", setting, redisURL(i.t), i.url))
	return selection{env: []string{"XDG_CONFIG_HOME=" + strings.TrimSuffix(path, name)}}
}

func (i *incident) start(s selection, args ...string) *proc {
	i.t.Helper()
	return startEnv(i.t, environ(s.env...), slices.Concat(s.flags, args)...)
}

// output runs a command that must succeed, and returns both of its streams.
func (i *incident) output(s selection, args ...string) string {
	i.t.Helper()
	p := i.start(s, args...).want(0)
	return p.out.String() + p.err.String()
}

// paste runs the last command with the given verb that text suggests, followed by more. The shell
// lacks the operator's flags and namespace.
func (i *incident) paste(text, verb, more string) string {
	i.t.Helper()
	found := regexp.MustCompile(`(?m)(redlatch `+verb+` .*?)( ends the pause)?$`).FindAllStringSubmatch(text, -1)
	if found == nil {
		i.t.Fatalf("no %s command is suggested in %q", verb, text)
	}
	p := &proc{t: i.t, cmd: exec.Command("sh", "-c", found[len(found)-1][1]+more), ended: make(chan struct{})}
	p.cmd.Env = append(environ(i.store.env...), "PATH="+filepath.Dir(binary))
	p.run()
	return p.want(0).err.String()
}

func (i *incident) commandJob(args ...string) *exec.Cmd {
	job := []string{"--history", "--ttl", longTTL, incidentJob, "--", "sh", "-c", "echo started; read line; exit 3"}
	cmd := exec.Command(binary, slices.Concat(i.operator.flags, args, job)...)
	cmd.Env = append(environ(i.operator.env...), clockVariable+"="+firstNight)
	return cmd
}

func (i *incident) programJob(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Env = environ(urlVariable+"="+i.url, "REDLATCH_NAMESPACE="+strings.TrimSuffix(i.prefix, "/"), "REDLATCH_BIN="+binary, "PYTHONPATH=../../../python/src")
	return cmd
}

// startJob starts the job, which fails once input is closed.
func (i *incident) startJob() (job *proc, input io.Closer) {
	job = &proc{t: i.t, cmd: jobKinds[i.kind](i), ended: make(chan struct{})}
	input, err := job.cmd.StdinPipe()
	if err != nil {
		i.t.Fatal(err)
	}
	job.run()
	return job, input
}

// startListedJob is like startJob, but waits until the job runs and ls shows its lock.
func (i *incident) startListedJob() (job *proc, input io.Closer) {
	job, input = i.startJob()
	job.waitFor(&job.out, "started")
	servertest.Eventually(i.t, waitTimeout, "the lock in the list", func() bool {
		return strings.Contains(start(i.t, i.url, "ls", "--state", "held", "-o", "name").want(0).out.String(), incidentJob)
	})
	return job, input
}

// wantStart runs the job to its end, and checks that it starts or is skipped for a pause.
func (i *incident) wantStart(want bool) {
	i.t.Helper()
	job, input := i.startJob()
	_ = input.Close() // it is closed already if the job has exited
	job.code()
	started, skipped := strings.Contains(job.out.String(), "started"), strings.Contains(job.err.String(), "is paused")
	if started != want || skipped == want {
		i.t.Fatalf("the job started: %t, want %t; stderr %q", started, want, job.err.String())
	}
}

// wantShown checks whether the output of a command has a text that means "paused".
func (i *incident) wantShown(want bool, text string, s selection, args ...string) {
	i.t.Helper()
	if out := i.output(s, args...); strings.Contains(out, text) != want {
		i.t.Errorf("%q shows the job as paused: %t, want %t: %s", args, !want, want, out)
	}
}

// wantLockPaused checks the views of the running job's lock.
func (i *incident) wantLockPaused(want bool, s selection, name string) {
	i.t.Helper()
	i.wantShown(want, "  paused ", s, "who", name)
	i.wantShown(want, `"pause":{`, s, "who", "--json", name)
	i.wantShown(want, ",paused", s, "ls")
	i.wantShown(want, `"pause":{`, s, "ls", "--json")
}

// wantJobPaused checks the views of the failed job, once the dashboard has read that many pauses.
func (i *incident) wantJobPaused(want bool, pauses int) {
	i.t.Helper()
	i.wantShown(want, ": paused", i.operator, "history", incidentJob)
	i.wantShown(want, `"state":"paused"`, i.operator, "history", "--json")
	webhookCode, gauge := 1, "0"
	if want {
		webhookCode, gauge = 0, "1"
	}
	i.start(i.operator, "history", "--failed", "-q").want(webhookCode)
	i.dashboard.waitForText("metrics", "redlatch_job_paused{")
	metrics := i.dashboard.waitForText("metrics", fmt.Sprint("\nredlatch_pauses ", pauses))
	wantContains(i.t, metrics, fmt.Sprintf("redlatch_job_paused{name=%q} %s", incidentJob, gauge))
	if page := i.dashboard.waitForText("jobs", "Mail"); strings.Contains(page, `"badge neutral">Paused<`) != want {
		i.t.Errorf("the dashboard shows the job as paused: %t, want %t", !want, want)
	}
}

// pause pauses the running job by the name that ls shows without a namespace, and follows the advice.
// It returns the output of the pause in the job's namespace.
func (i *incident) pause() string {
	listed := i.prefix + incidentJob
	said := i.output(i.store, "pause", listed, "--for", "1h", "--reason", "it's stuck")
	if i.prefix == "" {
		return said
	}
	if strings.Contains(said, "it matches") {
		i.t.Errorf("a pause in another namespace printed %q", said)
	}
	i.wantLockPaused(false, i.store, listed)
	return i.paste(said, "pause", "") // the first pause remains, and must not stop the later runs
}

func (i *incident) run() {
	obeys := i.kind != ignoringKind
	i.wantStart(true)
	job, input := i.startListedJob()

	said := i.pause()
	confirmed, warned := strings.Contains(said, "it matches 1 known job"), strings.Contains(said, "pause=True")
	if confirmed != obeys || warned == obeys || strings.Count(said, "still running") != 1 {
		i.t.Errorf("pause printed %q", said)
	}
	i.wantShown(obeys, `"jobs":["`, i.operator, "pause", "--json", incidentJob, "--for", "1h")
	i.wantLockPaused(obeys, i.operator, incidentJob)
	_ = input.Close()
	job.code()
	i.wantJobPaused(obeys, 1)
	i.wantStart(!obeys)

	i.paste(i.output(i.operator, "who", incidentJob), "resume", "")
	i.wantJobPaused(false, 0)
	stuck, _ := i.startListedJob()
	defer func() { _ = stuck.cmd.Process.Kill() }()
	stuck.signal(syscall.SIGSTOP)
	i.wantLockPaused(false, i.operator, incidentJob)

	// A terminal would ask for the confirmation and the reason.
	i.paste(i.output(i.operator, "break", incidentJob, "--yes", "--reason", "stuck"), "break", " --yes --reason stuck")
	i.start(i.operator, "is-held", incidentJob).want(codeFree)
	i.wantStart(true)
}

func runIncident(t *testing.T, store, namespace, kind string) {
	t.Run(fmt.Sprintf("store=%s,namespace=%s,job=%s", store, namespace, kind), func(t *testing.T) {
		t.Parallel()
		newIncident(t, store, namespace, kind).run()
	})
}

// A proof runs the other combinations.
func TestOperatorSeesWhatTheJobDoes(t *testing.T) {
	t.Parallel()
	runIncident(t, "profile", "flag", "scheduled")
	runIncident(t, "key template", "variable", ignoringKind)
}
