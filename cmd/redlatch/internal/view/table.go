package view

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch/lease"
)

const (
	columnGap    = 2
	minShortened = 12   // the width below which a column is not shortened
	rowIndent    = "  " // starts the lines that continue a row
)

// A Table is a list of rows under a heading. The other fields refer to columns by their headings.
// They say how the table fits a narrow terminal, and do not affect a pipe or a file.
type Table struct {
	Heading []string
	Rows    [][]string // printable cells

	Name        string   // never shortened: a name that does not fit gets a line of its own
	Shortenable []string // the most important first
	Movable     []string // moved below their row as necessary, in this order
	Optional    []string // then omitted as necessary, in this order
	States      []string // colored
}

// Add appends a row. It escapes the cells and shows empty ones as "-".
func (t *Table) Add(cells ...string) { t.Rows = append(t.Rows, printableCells(cells)) }

func printableCells(row []string) []string {
	cells := make([]string, len(row))
	for i, text := range row {
		cells[i] = OrDash(lease.Printable(text))
	}
	return cells
}

// Format returns the table's lines for s.
func (t *Table) Format(s Screen) string {
	rows := append([][]string{t.Heading}, t.Rows...)
	if !s.Terminal {
		return Align(rows)
	}
	l := t.fit(columnWidths(rows), s.Width)
	var b strings.Builder
	b.WriteString(t.formatRow(s, l, t.Heading))
	for _, row := range t.Rows {
		b.WriteString(t.formatRow(s, l, row) + t.formatMoved(s, l, row))
	}
	return b.String()
}

// A layout places the columns of a table, which it identifies by their indexes.
type layout struct {
	widths map[int]int // of the columns that remain in the rows
	moved  []int
}

func (l layout) width() int {
	total := columnGap * (len(l.widths) - 1)
	for _, width := range l.widths {
		total += width
	}
	return total
}

// fit returns the layout for a terminal. natural holds the width of each column's widest cell.
func (t *Table) fit(natural []int, limit int) layout {
	l := layout{widths: make(map[int]int)}
	for i, width := range natural {
		l.widths[i] = width
	}
	if l.width() <= limit {
		return l
	}
	name := slices.Index(t.Heading, t.Name)
	if t.Name != "" {
		l.widths[name] = t.widestCell(name, limit/2) // one long name must not displace every column
	}
	shortest := max(minShortened, limit/6) // below this width, omitting another column is better
	for _, i := range t.indexes(t.Shortenable) {
		l.widths[i] = min(natural[i], shortest)
	}
	for _, i := range t.indexes(slices.Concat(t.Movable, t.Optional)) {
		if l.width() <= limit {
			break
		}
		delete(l.widths, i)
		if slices.Contains(t.Movable, t.Heading[i]) {
			l.moved = append(l.moved, i)
		}
	}
	slices.Sort(l.moved)
	if excess := l.width() - limit; excess > 0 && t.Name != "" {
		l.widths[name] = t.widestCell(name, l.widths[name]-excess)
	}
	for _, i := range t.indexes(t.Shortenable) {
		if width, remains := l.widths[i]; remains {
			spare := max(limit-l.width(), 0)
			l.widths[i] = min(natural[i], width+spare)
		}
	}
	return l
}

func (t *Table) indexes(headings []string) (indexes []int) {
	for _, heading := range headings {
		indexes = append(indexes, slices.Index(t.Heading, heading))
	}
	return indexes
}

// widestCell returns the width of a column without its cells that are wider than limit.
func (t *Table) widestCell(column, limit int) int {
	widest := Width(t.Heading[column])
	for _, row := range t.Rows {
		if width := Width(row[column]); width <= limit {
			widest = max(widest, width)
		}
	}
	return widest
}

// formatRow formats the cells that remain in a row. It needs several lines only for a long name.
func (t *Table) formatRow(s Screen, l layout, row []string) string {
	var b strings.Builder
	line := ""
	endLine := func() {
		if text := strings.TrimRight(line, " "); text != "" {
			b.WriteString(text + "\n")
		}
		line = ""
	}
	offset := 0 // where the next column starts
	for i, cell := range row {
		width, remains := l.widths[i]
		if !remains {
			continue
		}
		if t.Heading[i] != t.Name {
			cell = Shorten(cell, width)
		}
		if slices.Contains(t.States, t.Heading[i]) {
			cell = s.State(cell)
		}
		isLongName := Width(cell) > width
		passesEdge := offset+Width(cell) > s.Width
		if isLongName && passesEdge && offset > 0 {
			endLine()
			line = rowIndent + cell
		} else {
			line = Pad(line, offset) + cell
		}
		if isLongName {
			endLine()
		}
		offset += width + columnGap
	}
	endLine()
	return b.String()
}

// startOfMovedCell keeps a heading on the same line as the start of its cell.
var startOfMovedCell = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`[A-Z]+( BY)?: .`) })

// formatMoved formats the cells that are shown below their row, except for empty ones.
func (t *Table) formatMoved(s Screen, l layout, row []string) string {
	var texts []string
	for _, i := range l.moved {
		if OrDash(row[i]) != "-" {
			texts = append(texts, t.Heading[i]+": "+row[i])
		}
	}
	if len(texts) == 0 {
		return ""
	}
	return s.WrapAround(startOfMovedCell(), rowIndent, rowIndent, strings.Join(texts, "  "))
}

// Align formats rows of printable cells in columns, by their width in a terminal.
func Align(rows [][]string) string {
	widths := columnWidths(rows)
	var b strings.Builder
	for _, row := range rows {
		line := ""
		for i, cell := range row {
			line += Pad(cell, widths[i]+columnGap)
		}
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return b.String()
}

func columnWidths(rows [][]string) (widths []int) {
	for _, row := range rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], Width(cell))
		}
	}
	return widths
}

// TimeText formats t in UTC, to the second.
func TimeText(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }
