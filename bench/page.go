//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The published results, relative to the repository root.
const (
	manualFile  = "docs/performance.md"
	detailsFile = "bench/README.md"
	chartFile   = "docs/performance.svg"
)

// A pageTable is a published table. It has one row for each client.
type pageTable struct {
	page    string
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
	{manualFile, "python", []column{
		{"1 process: locks/s", "python-own", rate},
		{"with a network delay", "python-own-1ms", rate},
		{"8 processes: locks/s", "python-processes", rate},
		{"longest wait", "python-processes", waitMax},
	}},
	{manualFile, "python-names", []column{
		{"16 threads: locks/s", "python-names-16", rate},
		{"256 asyncio tasks", "python-names-256", rate},
	}},
	{manualFile, "python-replica", []column{
		{"1 thread: locks/s", "python-replica-1", rate},
		{"16 threads", "python-replica-16", rate},
	}},
	{manualFile, "python-startup", []column{
		{"a script's first lock", "python-script", firstLock},
		{"a forked job's lock", "python-forks", waitP50},
	}},
	{manualFile, "python-memory", []column{
		{"PSS per agent", "python-memory", agentPSS},
		{"private", "python-memory", agentPrivate},
		{"RSS", "python-memory", agentRSS},
	}},
	{manualFile, "python-overload", overloadColumns()},
	{manualFile, "python-distance", distanceColumns()},
	{detailsFile, "python-crowd", crowdColumns()},
	{detailsFile, "redis", []column{
		{"1 goroutine, delayed: locks/s", "own-1-far", rate},
		{"16 clients: locks/s", "handover-16x1", rate},
		{"p99 wait", "handover-16x1", waitP99},
		{"CPU, 1 goroutine", "own-1", cpu},
		{"CPU, 256", "own-256", cpu},
	}},
	{detailsFile, "stores", []column{
		{"PostgreSQL", "postgres-own", rate},
		{"MariaDB", "mysql-own", rate},
		{"etcd", "etcd-own", rate},
		{"ZooKeeper", "zookeeper-own", rate},
	}},
	{detailsFile, "sql", []column{
		{"PostgreSQL", "sql-postgres-new-256", rate},
		{"MariaDB", "sql-mysql-new-256", rate},
	}},
}

func crowdColumns() (all []column) {
	for _, m := range []metric{fewPatient, manyPatient, manyLongest, wait300ms, wait100ms, errorShare} {
		for _, store := range crowdStores {
			all = append(all, column{string(m), crowdPrefix + store.name, m})
		}
	}
	return all
}

const endMarker = "<!-- end -->\n"

func beginMarker(name string) string { return "<!-- bench: " + name + " -->\n" }

// publish rewrites the tables under root whose scenarios were all measured. It does the same for the chart.
func (r report) publish(root string) error {
	for _, t := range pageTables {
		if !r.covers(t.columns) {
			continue
		}
		if err := replaceTable(filepath.Join(root, t.page), t.name, table(r.rows(t.columns))); err != nil {
			return err
		}
	}
	if !r.covers(chartColumns) {
		return nil
	}
	return os.WriteFile(filepath.Join(root, chartFile), []byte(r.chart()), 0o644)
}

// replaceTable puts text between the markers of the named table.
func replaceTable(page, name, text string) error {
	data, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	begin := beginMarker(name)
	before, rest, _ := strings.Cut(string(data), begin)
	_, after, ok := strings.Cut(rest, endMarker)
	if !ok {
		return fmt.Errorf("%s lacks the markers %q and %q", page, begin, endMarker)
	}
	return os.WriteFile(page, []byte(before+begin+"\n"+text+"\n"+endMarker+after), 0o644)
}

// isPublished reports whether a table or the chart shows a figure of the scenario.
func isPublished(scenario string) bool {
	columns := slices.Clone(chartColumns)
	for _, t := range pageTables {
		columns = append(columns, t.columns...)
	}
	return slices.ContainsFunc(columns, func(c column) bool { return c.scenario == scenario })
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
// comparisons with releases are left to the report.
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
			if s.Client == lastRelease {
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
