//go:build unix && proof

package maintenance

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	heldLock = "held"
	heldKey  = "lock:" + heldLock // on Redis

	// The hash tag puts these names in the Cluster slot of heldKey, so that one event affects all.
	pythonLock = "{" + heldKey + "}python"
	runningJob = "{" + heldKey + "}running" // ends during the event

	doneJob   = "done" // ends before the event
	pausedJob = "paused"
	jobSlot   = "2026-12"
)

const (
	exitUnavailable = 69
	exitHeld        = 75
	exitLost        = 79
)

const (
	defaultTTL = 30 * time.Second

	// shortOutage spans a renewal of the command. It leaves the servers 6 s in which to recover,
	// because a job survives for about 14 s.
	shortOutage = 8 * time.Second
)

// These scripts are the jobs. $1 is the name of the lock.
const (
	beginScript = `exec 9>>"$1.witness"
flock -n 9 || echo "the command was a second holder of $1" >>violations
echo command >>"$1.runs"
`
	shortScript = beginScript + "sleep 0.2" // gives a second holder time to overlap

	// longScript runs until its input ends. After a loss, it uses all of its grace period.
	longScript = "trap '' TERM\n" + beginScript + "read _ || true"
)

// A workload is the set of clients around an event.
type workload struct {
	*host

	predicted effect
	started   func() // lets the next row start its servers

	url string

	// directURL, if set, bypasses a proxy. The patient waiters use it, so that they can acquire a lock
	// that expires while its holder's path is faulty.
	directURL string

	holders        []*process
	patientWaiters []*process // wait through an outage
	defaultWaiter  *process
	job            *process // runs runningJob
	python         *process
	probes         []*process
}

func (w *workload) predicts(e effect) bool { return w.predicted&e != 0 }

// startJob runs a script under a lock. args are the subcommand and its flags.
func (w *workload) startJob(role, url, name, script string, args ...string) *process {
	return w.redlatch(role, url, slices.Concat(args, []string{name, "--", "sh", "-c", script, "sh", name})...)
}

func (w *workload) startOnce(name, script string, flags ...string) *process {
	return w.startJob("the job "+name, w.url, name, script, append([]string{"once", "--slot", jobSlot, "--keep", "30d"}, flags...)...)
}

func (w *workload) runs(name string) int { return len(w.lines(name + ".runs")) }

// start completes one job and pauses another. It returns when the holders and waiters are in place.
func (w *workload) start(url string) {
	w.url = url
	w.startOnce(doneJob, shortScript).wantExit(0)
	w.redlatch("pause", url, "pause", pausedJob, "--for", "1h").wantExit(0)
	w.job = w.startOnce(runningJob, longScript)
	w.job.awaitLines(runningJob+".runs", 1)
	w.addHolder(url, heldLock)
	w.python = w.spawn("the Python worker", url, w.interpreter, w.worker, pythonLock, heldLock, doneJob, pausedJob, jobSlot)
	w.defaultWaiter = w.startWaiter(url, heldLock)
	w.addWaiter(heldLock)
	w.addWaiter(heldLock)
	w.python.awaitLines(pythonLock+".runs", 1)
	w.addWaiter(pythonLock)
	w.started()
}

func (w *workload) addHolder(url, name string) {
	p := w.startJob("the holder of "+name, url, name, longScript, "run")
	p.awaitLines(name+".runs", 1)
	w.holders = append(w.holders, p)
}

func (w *workload) addWaiter(name string) {
	w.patientWaiters = append(w.patientWaiters, w.startWaiter(cmp.Or(w.directURL, w.url), name, "--on-unavailable", "wait"))
}

func (w *workload) startWaiter(url, name string, flags ...string) *process {
	p := w.startJob("a waiter for "+name, url, name, shortScript, append([]string{"run", "--wait", "1h"}, flags...)...)
	await(w.t, p.role+" to wait", func() bool { return p.hasExited() || strings.Contains(p.output(), "waiting for") })
	return p
}

// probe ends the running job, and starts jobs that must not run. A row calls it during its event.
// It does not wait, so it does not prolong an outage.
func (w *workload) probe() {
	w.job.input.Close()
	w.probes = append(w.probes,
		w.startOnce(doneJob, shortScript),
		w.startJob("the paused job", w.url, pausedJob, shortScript, "run"),
		w.startJob("a contender", w.url, heldLock, shortScript, "run"))
}

// probeFor probes, and lets the event last for d.
func (w *workload) probeFor(d time.Duration) {
	end := time.After(d)
	w.probe()
	<-end
}

// checkAvailable requires that free locks can be acquired, and that no job falls back.
func (w *workload) checkAvailable() {
	checks := len(w.lines("python.checks"))
	_, _ = io.WriteString(w.python.input, "check\n") // awaitLines reports a worker that has exited
	free := w.startJob("a new job", w.url, "free", shortScript, "run")
	fallback := w.startJob("a job with a fallback", w.url, heldLock, shortScript, "run", "--on-unavailable", "run")
	free.wantExit(0)
	fallback.wantExit(0, exitHeld) // the witness decides whether it could run
	w.python.awaitLines("python.checks", checks+1)
}

// outlastLeases waits until every lease that has begun has ended. A lock that is still held has
// then been renewed. It does not ask the holders, because they could trust a false renewal.
func (w *workload) outlastLeases() {
	_, query, _ := strings.Cut(w.url, "?")
	parameters, err := url.ParseQuery(query)
	must(w.t, err)
	ttl, err := time.ParseDuration(cmp.Or(parameters.Get("ttl"), defaultTTL.String()))
	must(w.t, err)
	time.Sleep(ttl + 2*time.Second) // a server can expire a lease slightly late
}

// finish ends the workload after the event, and checks how each process has ended.
func (w *workload) finish() {
	if len(w.probes) == 0 {
		w.t.Fatal("the row did not call probe")
	}
	w.outlastLeases()
	for _, p := range w.probes {
		p.wantExit(0, exitHeld, exitUnavailable)
	}
	w.checkAvailable()
	w.python.input.Close()
	for _, p := range append(w.holders, w.job) {
		p.input.Close()
		w.wantSuccessOr(p, lostLocks, exitLost)
	}
	w.python.wantExit(0)
	w.wantSuccessOr(w.defaultWaiter, outage, exitUnavailable)
	for _, p := range w.patientWaiters {
		p.wantExit(0)
	}
	w.repeatJobs()
}

// wantSuccessOr requires that a process succeeds, or exits with the code of a predicted effect.
func (w *workload) wantSuccessOr(p *process, e effect, code int) {
	w.t.Helper()
	if p.wait() == code && w.predicts(e) {
		w.t.Logf("as predicted: %s exited with %d", p.role, code)
		return
	}
	p.wantExit(0)
}

// repeatJobs starts each job again, now that the store is healthy.
func (w *workload) repeatJobs() {
	w.startOnce(doneJob, shortScript, "--wait", "1h").wantExit(0)
	w.startOnce(runningJob, shortScript, "--wait", "1h").wantExit(0)
	w.startJob("the paused job", w.url, pausedJob, shortScript, "run", "--wait", "1h").wantExit(0, exitHeld)
	if w.runs(runningJob) == 1 {
		return
	}
	cause := lostRecords
	switch {
	case w.job.wait() == exitLost:
		cause = lostLocks
	case strings.Contains(w.job.output(), "NOT RECORDED"):
		cause = outage
	}
	w.failUnlessPredicted(cause, "the job that ended during the event ran again\n"+w.job.output())
}

// checkReports checks the files that the jobs have written. It also runs if the row ends early.
func (w *workload) checkReports() {
	for _, violation := range slices.Compact(w.lines("violations")) {
		w.t.Error(violation)
	}
	for _, loss := range w.lines("losses") {
		w.failUnlessPredicted(lostLocks, loss)
	}
	if w.runs(doneJob) > 1 {
		w.failUnlessPredicted(lostRecords, "the completed job ran again")
	}
	if w.runs(pausedJob) > 0 {
		w.failUnlessPredicted(lostRecords, fmt.Sprintf("the paused job ran in %q", slices.Compact(w.lines(pausedJob+".runs"))))
	}
}

func (w *workload) failUnlessPredicted(e effect, what string) {
	w.t.Helper()
	if w.predicts(e) {
		w.t.Log("as predicted:", what)
		return
	}
	w.t.Error(what)
}

// checkForeignHost requires that doctor rejects the addition of a host to the URL, if that host has
// formed its own cluster instead of joining.
func (w *workload) checkForeignHost(addr string) {
	scheme, _, _ := strings.Cut(w.url, ":")
	w.redlatch("a job on the separate host", storeURL(scheme, addr), "run", heldLock, "--", "true").wantExit(0)
	w.probe()
	w.wantFinding(w.url+","+addr, "cluster", "fail")
}
