//go:build proof

package released

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// Three hosts follow docs/upgrading.md one at a time, and then roll back. They work throughout.
func TestFleetUpgradesAndRollsBack(t *testing.T) {
	old := installation{name: "old", binary: newest.command(t), source: newest.source(t)}
	current := installation{name: "new", binary: command(t), source: top(t)}

	for name, query := range map[string]string{"sentinel": "", "sentinel with all replicas": "?replicas=all&ttl=60s"} {
		t.Run(name, func(t *testing.T) {
			servers := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: servertest.Patience})
			url := "redis+sentinel://locker:secret@" + strings.Join(servers.SentinelAddrs(), ",") + "/" + servertest.Service + query
			createUser := strings.Replace(old.run(t, url, "doctor", "--acl"), "PASSWORD", "secret", 1)
			for _, node := range servers.Nodes {
				servers.Tell(node, strings.Fields(createUser)...)
			}
			upgradeAndRollBack(t, url, old, current)
		})
	}
	t.Run("postgres", func(t *testing.T) { upgradeAndRollBack(t, servertest.Postgres(t).URL(), old, current) })
}

func upgradeAndRollBack(t *testing.T, url string, old, current installation) {
	d := &deployment{t: t, url: url, dir: t.TempDir(), cache: servertest.Redis(t, servertest.RedisConfig{}).URL()}
	if err := os.WriteFile(d.ledger(), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for host := range d.hosts {
		d.install(host, old)
	}
	var cron sync.WaitGroup
	var stopping atomic.Bool
	cron.Go(func() {
		for !stopping.Load() && !t.Failed() {
			d.runRound()
		}
	})
	defer func() {
		stopping.Store(true)
		cron.Wait()
		for host := range d.hosts {
			d.hosts[host].Load().stop()
		}
		d.checkLedger()
	}()
	d.awaitWork()

	current.run(t, url, "ls")
	current.run(t, url, "doctor")
	for _, next := range []installation{current, old} {
		for host := range d.hosts {
			d.install(host, next)
			d.awaitWork()
		}
	}
	for _, verb := range []string{"ls", "history", "doctor"} {
		old.run(t, url, verb)
	}
}

// An installation is the command and the Python package of one version.
type installation struct{ name, binary, source string }

// environment has no settings except for the store.
func (i installation) environment(t *testing.T, url string) []string {
	return []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "REDLATCH_URL=" + url,
		"REDLATCH_BIN=" + i.binary, "PYTHONPATH=" + filepath.Join(i.source, "python/src"),
	}
}

// run returns the standard output of a command that must succeed.
func (i installation) run(t *testing.T, url string, args ...string) string {
	var stderr strings.Builder
	cmd := exec.Command(i.binary, args...)
	cmd.Env = i.environment(t, url)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("%s redlatch %q: %v\n%s%s", i.name, args, err, out, &stderr)
	}
	return string(out)
}

// A deployment is a fleet whose hosts append their work to one ledger. A line of the ledger has a
// host's label, a verb, a subject and a fence.
type deployment struct {
	t               *testing.T
	url, dir, cache string
	hosts           [3]atomic.Pointer[host]
	round           atomic.Int64 // the round in progress
}

// A host runs testdata/host.py and a scheduled command.
type host struct {
	installation
	label string
	stop  func() // waits for the worker to exit
}

func (d *deployment) ledger() string { return filepath.Join(d.dir, "ledger") }

func (d *deployment) readLedger() string {
	text, err := os.ReadFile(d.ledger())
	if err != nil {
		d.t.Fatal(err)
	}
	return string(text)
}

// install replaces a host's version, and restarts its worker.
func (d *deployment) install(index int, next installation) {
	if previous := d.hosts[index].Load(); previous != nil {
		previous.stop()
	}
	python, err := interpreter()
	if err != nil {
		d.t.Fatal(err)
	}
	label := fmt.Sprintf("%s-%d", next.name, index)
	stdin, input := pipe(d.t)
	var output strings.Builder
	cmd := exec.Command(string(python), "-B", "testdata/host.py", d.dir, d.cache, label)
	cmd.Env = next.environment(d.t, d.url)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &output, &output
	if err := cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	stop := sync.OnceFunc(func() {
		input.Close()
		if err := cmd.Wait(); err != nil || output.Len() > 0 {
			d.t.Errorf("the worker of %s failed or warned (%v):\n%s", label, err, &output)
		}
	})
	d.hosts[index].Store(&host{installation: next, label: label, stop: stop})
}

// firstReport is the scheduled time of the first round. Each round moves the schedule by a minute,
// so that the job has many periods without waiting for the clock.
var firstReport = time.Now().UTC().AddDate(0, 0, -20)

// runRound makes the workers' next round due, and starts the scheduled command on every host.
func (d *deployment) runRound() {
	round := d.round.Load()
	defer d.round.Add(1)
	if err := os.WriteFile(filepath.Join(d.dir, strconv.FormatInt(round, 10)), nil, 0o600); err != nil {
		d.t.Error(err)
	}
	schedule := firstReport.Add(time.Duration(round) * time.Minute).Format("4 15 2 * *")
	var all sync.WaitGroup
	for index := range d.hosts {
		h := d.hosts[index].Load()
		record := func(verb string) string {
			return fmt.Sprintf("echo %s %s report/%d 0 >>'%s'", h.label, verb, round, d.ledger())
		}
		all.Go(func() {
			h.run(d.t, d.url, "once", "--schedule", schedule, "--tz", "UTC", "-c", record("run"), "report")
			if err := exec.Command("sh", "-c", record("done")).Run(); err != nil {
				d.t.Error(err)
			}
		})
	}
	all.Wait()
}

// awaitWork waits until every host has held the lock, led, and completed further rounds.
func (d *deployment) awaitWork() {
	const rounds = 10
	start, round := len(d.readLedger()), d.round.Load()+rounds
	for index := range d.hosts {
		for _, work := range []string{"enter orders", "enter leader", fmt.Sprint("done prices/", round), fmt.Sprint("done report/", round)} {
			line := d.hosts[index].Load().label + " " + work + " "
			servertest.Eventually(d.t, servertest.Patience, line, func() bool {
				return d.t.Failed() || strings.Contains(d.readLedger()[start:], line)
			})
		}
	}
}

// checkLedger requires one holder at a time, increasing fences, and one run of each job and load.
func (d *deployment) checkLedger() {
	holders := make(map[string]string)
	fences := make(map[string]uint64)
	hasRun := make(map[string]bool)
	counts := make(map[string]int)
	for line := range strings.Lines(d.readLedger()) {
		var label, verb, subject string
		var fence uint64
		if _, err := fmt.Sscan(line, &label, &verb, &subject, &fence); err != nil {
			d.t.Fatalf("%v in %q", err, line)
		}
		switch verb {
		case "enter":
			if holders[subject] != "" {
				d.t.Errorf("%s entered %s beside %s", label, subject, holders[subject])
			}
			if fence <= fences[subject] {
				d.t.Errorf("%s entered %s with fence %d after %d", label, subject, fence, fences[subject])
			}
			holders[subject] = label
			fences[subject] = fence
		case "leave":
			delete(holders, subject)
			continue
		case "run":
			if hasRun[subject] {
				d.t.Errorf("%s repeated %s", label, subject)
			}
			hasRun[subject] = true
		case "done":
			if !hasRun[subject] {
				d.t.Errorf("%s skipped %s", label, subject)
			}
			continue
		}
		version, _, _ := strings.Cut(label, "-")
		kind, _, _ := strings.Cut(subject, "/")
		counts[kind+" by "+version]++
	}
	d.t.Logf("%d rounds: %v", d.round.Load(), counts)
}
