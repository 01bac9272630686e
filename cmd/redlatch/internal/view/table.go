package view

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// Table aligns rows under a heading. It escapes the cells and shows empty ones as "-".
func Table(heading []string, rows [][]string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.Join(heading, "\t"))
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, text := range row {
			cells[i] = OrDash(lease.Printable(text))
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return b.String()
}

// TimeText formats t in UTC, to the second.
func TimeText(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }
