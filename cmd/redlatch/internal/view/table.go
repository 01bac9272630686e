package view

import (
	"strings"
	"time"

	"github.com/clipperhouse/displaywidth"

	"github.com/redlatch/redlatch/lease"
)

// Table aligns rows under a heading. It escapes the cells and shows empty ones as "-".
func Table(heading []string, rows [][]string) string {
	lines := [][]string{heading}
	for _, row := range rows {
		lines = append(lines, printableCells(row))
	}
	return Align(lines)
}

func printableCells(row []string) []string {
	cells := make([]string, len(row))
	for i, text := range row {
		cells[i] = OrDash(lease.Printable(text))
	}
	return cells
}

// Align formats rows of printable cells in columns, by their width in a terminal.
func Align(rows [][]string) string {
	widths := make(map[int]int)
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], displaywidth.String(cell))
		}
	}
	var b strings.Builder
	for _, row := range rows {
		line := ""
		for i, cell := range row {
			line += cell + strings.Repeat(" ", widths[i]-displaywidth.String(cell)+2)
		}
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return b.String()
}

// TimeText formats t in UTC, to the second.
func TimeText(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }
