//go:build unix && proof

package ledgers

import (
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// An event is something that happens to a fleet or its store. Its function starts the second run of
// the scheduled job at the worst moment. When the function returns, the store is as it was at first.
type event struct {
	name     string
	cause    func(*round)
	duration time.Duration // roughly; the first run of the scheduled job lasts longer

	needsReplica      bool
	keepsStore        bool // the store stays healthy, so no request may fail
	closesConnections bool // a server that stops can close a connection before it reads the request
}

func (e event) appliesTo(s setup) bool { return s.isRedis || !e.needsReplica }

const (
	defaultTTL  = 30 * time.Second
	shortOutage = 2 * time.Second
	longOutage  = 40 * time.Second
	silence     = 70 * time.Second // longer than Redis's repl-timeout
)

// The short restart precedes the failovers, because a restarted server has its first role.
var events = []event{
	{name: "none", cause: (*round).startSecondRun, keepsStore: true},
	{name: "deployment", cause: deploy, duration: 10 * time.Second, keepsStore: true, closesConnections: true},
	{name: "break", cause: breakJob, keepsStore: true},
	{name: "restart of 2 s", cause: restart(shortOutage), duration: shortOutage},
	{name: "restart of 40 s", cause: restart(longOutage), duration: longOutage},
	{name: "planned failover", cause: failOver, duration: 15 * time.Second, needsReplica: true},
	{name: "crash of the master", cause: crash, duration: 20 * time.Second, needsReplica: true},
	{name: "silent replica", cause: silenceReplica, duration: silence, needsReplica: true},
}

// deploy replaces the servers and Celery's workers. Cron's processes are left to finish.
func deploy(r *round) {
	r.startSecondRun()
	r.deploy()
}

func breakJob(r *round) {
	r.startSecondRun()
	r.evidence.brokenRun = r.firstRun.work
	name := "billing/" + r.firstRun.key
	if r.library.name == peerName {
		servertest.MustDo(r.t, r.store.(replicated).master(), "DEL", name)
		return
	}
	output, err := r.command(r.library.command, "break", "--yes", "--reason", "a test", name).CombinedOutput()
	if err != nil {
		r.t.Fatalf("redlatch break: %v\n%s", err, output)
	}
}

func restart(downtime time.Duration) func(*round) {
	return func(r *round) {
		start := time.Now()
		startAgain := r.store.stop()
		r.startSecondRun()
		time.Sleep(downtime)
		if downtime > defaultTTL && !r.setup.failsOverItself {
			r.evidence.longOutage = period{start: start, end: time.Now()}
		}
		startAgain()
	}
}

func failOver(r *round) {
	r.store.(replicated).failOver(r.startSecondRun)
}

func crash(r *round) {
	store := r.store.(replicated)
	old := store.master()
	old.Kill()
	r.startSecondRun()
	store.replace(old)
}

func silenceReplica(r *round) {
	store := r.store.(replicated)
	replica := store.replica()
	replica.Stop()
	r.startSecondRun()
	time.Sleep(silence)
	replica.Continue()
	awaitReplication(r.t, store)
}
