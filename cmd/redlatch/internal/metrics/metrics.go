// Package metrics exports a snapshot of a store to Prometheus.
//
// Every metric is a gauge, because polling misses short holds; package lockprom counts those inside
// the application. The number of series is bounded, whatever the lock names are.
package metrics

import (
	"cmp"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/snapshot"
)

// Limits on the values of the name label. Everything beyond a limit is combined under [overflow].
const (
	maxJobs      = 1000
	maxGroups    = 100
	maxLongHolds = 20
)

// Handler serves the metrics of the snapshot that current returns, which may be nil.
func Handler(current func() *snapshot.Snapshot) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(&collector{current: current, jobs: newLabelSet(maxJobs), groups: newLabelSet(maxGroups)})
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

type collector struct {
	current func() *snapshot.Snapshot

	mu           sync.Mutex
	jobs, groups labelSet
}

// Describe sends nothing, which makes the collector unchecked: its metrics depend on the store.
func (*collector) Describe(chan<- *prometheus.Desc) {}

func (c *collector) Collect(out chan<- prometheus.Metric) {
	s := c.current()
	if s == nil {
		return
	}
	gauge(out, "store_up", "Whether the latest read of the store succeeded.", boolValue(s.Down == nil))
	if s.Down != nil {
		return // old values would raise false alerts
	}
	gauge(out, "snapshot_age_seconds", "Time since the store was last read.", time.Since(s.At).Seconds())
	gauge(out, "snapshot_duration_seconds", "Duration of the latest read.", s.Took.Seconds())
	gauge(out, "snapshot_complete", "Whether every lock and record could be read.", boolValue(len(s.Unread) == 0))
	gauge(out, "pauses", "Number of active pauses.", float64(len(s.Pauses)))
	collectEviction(out, s)
	collectLongHolds(out, s)
	collectRetired(out, s)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.jobs.expire()
	c.groups.expire()
	var monitored []string
	for i := range s.Jobs {
		if j := &s.Jobs[i]; !j.Deadline.IsZero() {
			monitored = append(monitored, j.Name)
		}
	}
	c.jobs.prefer(monitored)
	c.collectJobs(out, s)
	c.collectLocks(out, s)
}

func (c *collector) collectLocks(out chan<- prometheus.Metric, s *snapshot.Snapshot) {
	holders, waiters, oldest := series{}, series{}, series{}
	for i := range s.Locks {
		l := &s.Locks[i]
		name := c.lockLabel(l)
		holders[name] += float64(len(l.Holders))
		waiters[name] += float64(len(l.Waiters))
		oldest[name] = max(oldest[name], l.Age.Seconds())
	}
	holders.collect(out, "holders", "Number of holders, by job or group of locks.")
	oldest.collect(out, "oldest_hold_seconds", "Age of the oldest hold, excluding leaders and reservations.")
	if s.HasQueue {
		waiters.collect(out, "waiters", "Number of queued claims, by job or group of locks.")
	}
}

func (c *collector) lockLabel(l *snapshot.Lock) string {
	if l.Job != "" {
		return c.jobs.label(l.Job)
	}
	return c.groups.label(group(l.Name))
}

// collectEviction exports 0 only if every server is known to be safe.
func collectEviction(out chan<- prometheus.Metric, s *snapshot.Snapshot) {
	atRisk := len(s.Evicting()) > 0
	allKnown := len(s.Eviction) > 0 && !s.EvictionUnknown()
	if atRisk || allKnown {
		gauge(out, "eviction_risk", "Whether a server can evict locks, and has evicted keys or is near its memory limit.", boolValue(atRisk))
	}
}

// collectLongHolds uses full lock names, so that an alert identifies the lock.
func collectLongHolds(out chan<- prometheus.Metric, s *snapshot.Snapshot) {
	var long []*snapshot.Lock
	for i := range s.Locks {
		if l := &s.Locks[i]; l.Long() {
			long = append(long, l)
		}
	}
	slices.SortStableFunc(long, func(a, b *snapshot.Lock) int { return cmp.Compare(b.Age, a.Age) })
	ages, names := series{}, newLabelSet(maxLongHolds)
	for _, l := range long {
		name := names.label(l.Name)
		ages[name] = max(ages[name], l.Age.Seconds())
	}
	ages.collect(out, "long_hold_seconds", "Age of each unusually long hold.")
}

// collectRetired does not use the labels of the jobs, which would keep their places for another day.
func collectRetired(out chan<- prometheus.Metric, s *snapshot.Snapshot) {
	retired, names := series{}, newLabelSet(maxJobs)
	for _, job := range s.Retired {
		retired[names.label(job)] = 1
	}
	retired.collect(out, "job_retired", "Whether an operator removed the job within the last day.")
}

func (c *collector) collectJobs(out chan<- prometheus.Metric, s *snapshot.Snapshot) {
	paused, failed, deadline, success, duration := series{}, series{}, series{}, series{}, series{}
	for i := range s.Jobs {
		j := &s.Jobs[i]
		name := c.jobs.label(j.Name)
		if name == overflow && j.Pause != nil {
			continue // it must neither raise nor silence the alert of the other jobs
		}
		paused[name] = boolValue(j.Pause != nil)
		failed[name] = max(failed[name], boolValue(j.Failed))
		if !j.Deadline.IsZero() {
			deadline.keepEarliest(name, j.Deadline)
		}
		if run := j.LastSuccess; run != nil {
			success.keepEarliest(name, run.End())
			duration[name] = max(duration[name], run.Duration.Seconds())
		}
	}
	paused.collect(out, "job_paused", "Whether the job is paused.")
	failed.collect(out, "job_failed", "Whether the job's last finished run failed, or redlatch tried to stop its background processes.")
	deadline.collect(out, "job_deadline_timestamp_seconds", "When the job's next success is due.")
	success.collect(out, "job_last_success_timestamp_seconds", "When the job's last successful run ended.")
	duration.collect(out, "job_last_success_duration_seconds", "Duration of the job's last successful run.")
}

// series holds the values of one gauge by name. The label is not job, which Prometheus sets itself.
type series map[string]float64

func (s series) keepEarliest(name string, t time.Time) {
	if old, ok := s[name]; !ok || float64(t.Unix()) < old {
		s[name] = float64(t.Unix())
	}
}

func (s series) collect(out chan<- prometheus.Metric, metric, help string) {
	desc := prometheus.NewDesc("redlatch_"+metric, help, []string{"name"}, nil)
	for name, value := range s {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, name)
	}
}

func gauge(out chan<- prometheus.Metric, metric, help string, value float64) {
	out <- prometheus.MustNewConstMetric(prometheus.NewDesc("redlatch_"+metric, help, nil, nil), prometheus.GaugeValue, value)
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
