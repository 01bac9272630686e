//go:build unix

package main

import (
	"fmt"
	"strings"
)

// A goal is a performance target for one client.
type goal struct {
	client  string // default: redlatch
	metric  metric
	than    []string // if set, the bound applies to the ratio to the highest of these clients
	atLeast float64
	atMost  float64 // used if atLeast is 0
}

func (g goal) who() string {
	if g.client == "" {
		return ours
	}
	return g.client
}

// reached returns the measured value and whether it meets the goal. A missing value does not.
func (g goal) reached(r result) (value float64, ok bool) {
	if g.than != nil {
		value, ok = r.ratio(g.who(), g.metric, g.than...)
	} else {
		value, ok = r.value(g.who(), g.metric)
	}
	if g.atLeast > 0 {
		return value, ok && value >= g.atLeast
	}
	return value, ok && value <= g.atMost
}

// text formats a value in the goal's unit.
func (g goal) text(value float64) string {
	if g.than != nil {
		return fmt.Sprintf("%.2f ×", value)
	}
	return g.metric.text(value)
}

func (g goal) String() string {
	sign, bound := "≤", g.atMost
	switch {
	case g.atLeast > 0:
		sign, bound = "≥", g.atLeast
	case g.atMost == 0:
		sign = "="
	}
	s := fmt.Sprintf("%s %s %s", g.metric, sign, g.text(bound))
	if g.client != "" {
		s = g.client + ": " + s
	}
	switch len(g.than) {
	case 0:
		return s
	case 1:
		return s + " " + g.than[0]
	}
	return s + " the best of " + strings.Join(g.than, ", ")
}
