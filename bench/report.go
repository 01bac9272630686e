//go:build unix

package main

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A report holds the results of a run. String formats it as aligned Markdown. Times are in
// nanoseconds.
type report struct {
	Machine   string
	Run       string
	Goals     []verdict
	Scenarios []comparison
}

type verdict struct {
	Scenario string
	Goal     string
	Measured string
	Met      bool
}

type comparison struct {
	Name    string
	Title   string
	Columns []metric // ratios refer to the first column
	Base    string   // the client whose ratio is 1
	Clients []clientResult
}

type clientResult struct {
	Client  string
	Ratio   float64 `json:",omitempty"` // 0 if unavailable
	Figures figures
	Error   string `json:",omitempty"` // why workers failed
}

// machine describes the host, including its load average on Linux.
func machine(s *servertest.RedisServer) string {
	busy := ""
	if text, err := os.ReadFile("/proc/loadavg"); err == nil {
		load, _, _ := strings.Cut(string(text), " ")
		busy = ", load average " + load
	}
	return fmt.Sprintf("%d CPUs (%s/%s)%s, Redis %s, %s", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, busy, s.Info("server")["redis_version"], runtime.Version())
}

func (r *report) add(from result) {
	for _, g := range from.goals {
		value, met := g.reached(from)
		r.Goals = append(r.Goals, verdict{from.title, g.String(), g.text(value), met})
	}
	c := comparison{Name: from.name, Title: from.title, Columns: from.columns, Base: from.base}
	for _, client := range from.clients {
		s := clientResult{Client: client, Figures: make(figures)}
		s.Ratio, _ = from.ratio(client, from.columns[0], from.base)
		for _, m := range from.columns {
			if v, ok := from.value(client, m); ok {
				s.Figures[m] = v
			}
		}
		if err := from.errors[client]; err != nil {
			s.Error = err.Error()
		}
		c.Clients = append(c.Clients, s)
	}
	r.Scenarios = append(r.Scenarios, c)
}

func (r report) missed() bool {
	return slices.ContainsFunc(r.Goals, func(v verdict) bool { return !v.Met })
}

func (r report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s. %s.\n", r.Machine, r.Run)
	if len(r.Goals) > 0 {
		rows := [][]string{{"", "goal", "measured", ""}}
		for i, v := range r.Goals {
			title, met := v.Scenario, "**missed**"
			if i > 0 && r.Goals[i-1].Scenario == title {
				title = ""
			}
			if v.Met {
				met = "met"
			}
			rows = append(rows, []string{title, v.Goal, v.Measured, met})
		}
		b.WriteString("\n" + table(rows))
	}
	for _, c := range r.Scenarios {
		fmt.Fprintf(&b, "\n### %s\n\n%s", c.Title, table(c.rows()))
		for _, s := range c.Clients {
			if s.Error != "" {
				fmt.Fprintf(&b, "\n%s failed: %s\n", s.Client, s.Error)
			}
		}
	}
	return b.String()
}

func (c comparison) rows() [][]string {
	charted := c.Columns[0]
	head := []string{"", string(charted) + " × " + c.Base, ""}
	longest := 0.0
	for _, m := range c.Columns {
		head = append(head, string(m))
	}
	for _, s := range c.Clients {
		longest = max(longest, s.Ratio)
	}
	rows := [][]string{head}
	for _, s := range c.Clients {
		row := []string{s.Client, "", ""}
		if s.Ratio > 0 {
			row[1], row[2] = fmt.Sprintf("%.2f", s.Ratio), bar(s.Ratio/longest)
		}
		for _, m := range c.Columns {
			text := ""
			if v, ok := s.Figures[m]; ok {
				text = m.text(v)
			}
			row = append(row, text)
		}
		rows = append(rows, row)
	}
	return rows
}

// bar draws a fraction of the longest bar, in eighths of a character.
func bar(part float64) string {
	const width = 20
	eighths := int(part*width*8 + 0.5)
	s := strings.Repeat("█", eighths/8)
	if rest := eighths % 8; rest > 0 {
		s += string(rune('█' + 8 - rest)) // U+2588 is the full block, U+258F an eighth.
	}
	return s
}

// table formats rows as an aligned Markdown table. Numeric columns are right-aligned.
func table(rows [][]string) string {
	var b strings.Builder
	widths, figures := make([]int, len(rows[0])), make([]bool, len(rows[0]))
	for i := range widths {
		for _, row := range rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]), 3)
		}
		figures[i] = i > 0 && slices.ContainsFunc(rows[1:], func(row []string) bool { return row[i] != "" && strings.Contains("0123456789", row[i][:1]) })
	}
	line := func(row []string) {
		for i, cell := range row {
			fill := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			if figures[i] {
				cell = fill + cell
			} else {
				cell += fill
			}
			b.WriteString("| " + cell + " ")
		}
		b.WriteString("|\n")
	}
	line(rows[0])
	for i, width := range widths {
		rule := strings.Repeat("-", width+2)
		if figures[i] {
			rule = rule[1:] + ":"
		}
		b.WriteString("|" + rule)
	}
	b.WriteString("|\n")
	for _, row := range rows[1:] {
		line(row)
	}
	return b.String()
}
