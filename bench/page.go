//go:build unix

package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// The published results, relative to the repository root.
const (
	tablesFile = "bench/README.md"
	chartFile  = "docs/performance.svg"
)

// A pageTable is a table of tablesFile. It has one row for each client.
type pageTable struct {
	name    string // in the marker that precedes the table
	columns []column
}

// A column shows one metric of one scenario. Adjacent columns with the same heading are shown as one.
type column struct {
	heading  string
	scenario string
	metric   metric
}

var pageTables = []pageTable{
	{"throughput", []column{
		{"1 goroutine", "own-1", rate},
		{"1, at 1 ms round trip", "own-1-far", rate},
		{"32", "own-32", rate},
		{"256", "own-256", rate},
		{"256, Sentinel", "sentinel-256", rate},
		{"256, Cluster", "cluster-256", rate},
	}},
	{"contention", []column{
		{"128 goroutines: locks/s", "one-128", rate},
		{"fairness", "one-128", fairness},
		{"16 clients: locks/s", "handover-16x1", rate},
		{"p99 wait", "handover-16x1", waitP99},
		{"16 clients with pauses: locks/s", "intermittent", rate},
	}},
	{"handoff", []column{{"locks/s", "handoff", rate}}},
	{"cost", []column{
		{"1 goroutine", "own-1", cpu},
		{"256 goroutines", "own-256", cpu},
		{"one name, 16 clients with pauses", "intermittent", cpu},
	}},
	{"memory", []column{
		{"client bytes per held lock", "holds", bytes},
		{"Redis memory a minute after release", "memory", memoryLeft},
	}},
	{"stores", []column{
		{"PostgreSQL: locks/s", "postgres-own", rate},
		{"idle", "postgres-handover", idleP50},
		{"etcd: locks/s", "etcd-own", rate},
		{"idle", "etcd-handover", idleP50},
		{"ZooKeeper: locks/s", "zookeeper-own", rate},
		{"idle", "zookeeper-handover", idleP50},
	}},
	{"mysql", []column{
		{"locks/s", "mysql-own", rate},
		{"round trips", "mysql-own", roundTrips},
		{"idle", "mysql-handover", idleP50},
		{"handoff between processes", "mysql-processes", idleP50},
		{"after a long wait", "mysql-waiting", idleP50},
		{"a waiter's queries/s", "mysql-waiting", queryRate},
	}},
	{"sql-postgres", sqlColumns("sql-postgres-")},
	{"sql-mysql", sqlColumns("sql-mysql-")},
	{"python", []column{
		{"1 process: locks/s", "python-own", rate},
		{"at a 1 ms round trip", "python-own-1ms", rate},
		{"handoff", "python-handoff", idleP50},
		{"8 processes: locks/s", "python-processes", rate},
		{"longest wait", "python-processes", waitMax},
	}},
	{"python-names", []column{
		{"16 threads: locks/s", "python-names-16", rate},
		{"256 asyncio tasks", "python-names-256", rate},
	}},
	{"python-crowd", crowdColumns()},
	{"python-startup", []column{
		{"a script's first lock", "python-script", firstLock},
		{"the whole script", "python-script", duration},
		{"a forked job's lock", "python-forks", waitP50},
		{"forked jobs/s", "python-forks", rate},
	}},
	{"python-memory", []column{
		{"PSS per agent", "python-memory", agentPSS},
		{"private", "python-memory", agentPrivate},
		{"RSS", "python-memory", agentRSS},
	}},
	{"dedup", []column{
		{"Redis: marks/s", "dedup-mark-redis", rate},
		{"runs/s", "dedup-once-redis", rate},
		{"PostgreSQL: marks/s", "dedup-mark-postgres", rate},
		{"runs/s", "dedup-once-postgres", rate},
	}},
	{"python-hit", []column{{"hits/s", "python-hit", rate}}},
	{"python-fill", []column{
		{"last caller", "python-fill", lastCaller},
		{"loads", "python-fill", loads},
		{"Redis commands per caller", "python-fill", commands},
	}},
	{"python-stale", []column{
		{"expired: the others' p99", "python-stale", othersP99},
		{"loads", "python-stale", loads},
		{"invalidated: longest call", "python-forget", longestCall},
	}},
	{"waiters", []column{{"readers", "scale-readers", duration}, {"semaphore waiters", "scale-semaphore", duration}}},
	{"history", []column{{"`run -- true`", "job-history", duration}, {"with a full history", "job-history", historyRatio}}},
	{"ls", []column{{"`ls --older-than`", "scale-ls", duration}}},
	{"serve", []column{
		{"page p99", "serve", pageP99},
		{"scrape p99", "serve", scrapeP99},
		{"peak RSS", "serve", peakRSS},
	}},
}

func sqlColumns(prefix string) []column {
	return []column{
		{"32 goroutines: locks/s", prefix + "new-32", rate},
		{"256", prefix + "new-256", rate},
		{"256, at 1 ms round trip", prefix + "new-256-far", rate},
		{"128 on 640 names", prefix + "collide-128", rate},
		{"16 clients on one name", prefix + "one-16", rate},
		{"256 Python tasks", prefix + "python", rate},
	}
}

func crowdColumns() (all []column) {
	for _, m := range []metric{fewPatient, manyPatient, wait300ms, wait100ms, errorShare} {
		for _, store := range crowdStores {
			all = append(all, column{string(m), crowdPrefix + store.name, m})
		}
	}
	return all
}

const endMarker = "<!-- end -->\n"

func beginMarker(name string) string { return "<!-- bench: " + name + " -->\n" }

// updatePage rewrites the tables whose scenarios were all measured. It does the same for the chart.
func (r report) updatePage(page, chart string) error {
	data, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	text := string(data)
	for _, t := range pageTables {
		if !r.covers(t.columns) {
			continue
		}
		begin := beginMarker(t.name)
		before, rest, _ := strings.Cut(text, begin)
		_, after, ok := strings.Cut(rest, endMarker)
		if !ok {
			return fmt.Errorf("%s lacks the markers %q and %q", page, begin, endMarker)
		}
		text = before + begin + "\n" + table(r.rows(t.columns)) + "\n" + endMarker + after
	}
	if r.covers(chartColumns) {
		if err := os.WriteFile(chart, []byte(r.chart()), 0o644); err != nil {
			return err
		}
	}
	return os.WriteFile(page, []byte(text), 0o644)
}

// clients returns the results of a scenario, or nil if it was not measured.
func (r report) clients(scenario string) []clientResult {
	for _, c := range r.Scenarios {
		if c.Name == scenario {
			return c.Clients
		}
	}
	return nil
}

func (r report) covers(columns []column) bool {
	return !slices.ContainsFunc(columns, func(c column) bool { return r.clients(c.scenario) == nil })
}

// rows returns the heading and one row for each client that occurs in any of the columns. The
// comparisons with releases and the smaller sizes are left to the report.
func (r report) rows(columns []column) [][]string {
	headings, positions := []string{""}, make([]int, len(columns))
	for i, c := range columns {
		if c.heading != headings[len(headings)-1] {
			headings = append(headings, c.heading)
		}
		positions[i] = len(headings) - 1
	}
	rows := [][]string{headings}
	byClient := make(map[string][]string)
	for i, c := range columns {
		for _, s := range r.clients(c.scenario) {
			isRelease := s.Client == baselineRelease || s.Client == slowStartRelease || s.Client == uncombinedRelease
			inAnotherTable := s.Client == defaultOptions
			if isRelease || inAnotherTable || hasLargerSize(r.clients(c.scenario), s.Client) {
				continue
			}
			row := byClient[s.Client]
			if row == nil {
				row = make([]string, len(headings))
				row[0] = s.Client
				byClient[s.Client], rows = row, append(rows, row)
			}
			if v, ok := s.Figures[c.metric]; ok {
				row[positions[i]] = c.metric.text(v)
			}
		}
	}
	return rows
}

// hasLargerSize reports whether client is a store at one size that was also measured at a larger one.
func hasLargerSize(all []clientResult, client string) bool {
	store, size := splitSized(client)
	return size > 0 && slices.ContainsFunc(all, func(other clientResult) bool {
		otherStore, otherSize := splitSized(other.Client)
		return otherStore == store && otherSize > size
	})
}

// splitSized reverses sized. The size of any other name is 0.
func splitSized(client string) (store string, size int) {
	store, text, _ := strings.Cut(client, ", ")
	size, _ = strconv.Atoi(text)
	return store, size
}
