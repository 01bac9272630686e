//go:build unix

package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// chartColumns are the panels of the chart.
var chartColumns = []column{
	{"Own names, 1 goroutine", "own-1", rate},
	{"Own names, 32 goroutines", "own-32", rate},
	{"Own names, 256 goroutines", "own-256", rate},
	{"One name, 128 goroutines", "one-128", rate},
}

// Dimensions of the chart, in pixels.
const (
	chartMargin = 20
	panelWidth  = 380
	panelHeight = 140
	labelWidth  = 84
	longestBar  = 220
	rowHeight   = 24
)

// chart draws the throughput of redlatch and its peers as an SVG image with two panels per row.
func (r report) chart() string {
	var b strings.Builder
	width, height := 2*panelWidth+chartMargin, (len(chartColumns)+1)/2*panelHeight+2*chartMargin
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="13" fill="#24292f">`+"\n", width, height)
	b.WriteString("<title>Locks per second on Redis</title>\n" + `<rect width="100%" height="100%" rx="8" fill="#fff"/>` + "\n")
	for i, c := range chartColumns {
		fmt.Fprintf(&b, `<g transform="translate(%d,%d)">`+"\n%s</g>\n", chartMargin+i%2*panelWidth, chartMargin+i/2*panelHeight, r.panel(c))
	}
	caption := fmt.Sprintf("Locks per second; each panel has its own scale. %s. %s.", r.Machine, r.Run)
	fmt.Fprintf(&b, `<text x="%d" y="%d" font-size="10" fill="#57606a">%s</text>`+"\n</svg>\n", chartMargin, height-14, html.EscapeString(caption))
	return b.String()
}

func (r report) panel(c column) string {
	clients := slices.DeleteFunc(slices.Clone(r.clients(c.scenario)), func(s clientResult) bool {
		return s.Client != ours && !slices.Contains(peers, s.Client)
	})
	highest := 1.0
	for _, s := range clients {
		highest = max(highest, s.Figures[c.metric])
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<text y="12" font-weight="bold">%s</text>`+"\n", c.heading)
	for i, s := range clients {
		value, color := s.Figures[c.metric], "#9aa4b0"
		if s.Client == ours {
			color = "#c62828"
		}
		y, length := (i+1)*rowHeight, int(value/highest*longestBar)
		fmt.Fprintf(&b, `<text y="%d">%s</text>`, y+13, s.Client)
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="%d" height="17" rx="2" fill="%s"/>`, labelWidth, y, length, color)
		fmt.Fprintf(&b, `<text x="%d" y="%d">%s</text>`+"\n", labelWidth+length+6, y+13, c.metric.text(value))
	}
	return b.String()
}
