// Package growth detects resources that leak during a long run, such as goroutines, memory, files,
// connections and keys.
package growth

import (
	"fmt"
	"slices"
	"strings"
)

// Sample is the usage of each resource at one time.
type Sample map[string]float64

// Slack is the growth allowed for a resource: the fraction Part of its earlier usage or the
// absolute amount Least, whichever is greater.
type Slack struct {
	Part  float64
	Least float64
}

// Grown describes a resource that exceeded its Slack.
type Grown struct {
	What         string
	Before, Then float64
}

func (g Grown) String() string {
	return fmt.Sprintf("%s grew from %.0f to %.0f", g.What, g.Before, g.Then)
}

// Check compares the medians of the middle and last thirds of the samples. The first third is the
// warm-up.
func Check(samples []Sample, slacks map[string]Slack) ([]Grown, error) {
	third := len(samples) / 3
	if third < 3 {
		return nil, fmt.Errorf("got %d samples, need at least 9: run for longer", len(samples))
	}
	var grown []Grown
	for what, slack := range slacks {
		before, then := median(samples[third:2*third], what), median(samples[2*third:], what)
		if then > before+max(before*slack.Part, slack.Least) {
			grown = append(grown, Grown{what, before, then})
		}
	}
	slices.SortFunc(grown, func(a, b Grown) int { return strings.Compare(a.What, b.What) })
	return grown, nil
}

func median(samples []Sample, what string) float64 {
	var values []float64
	for _, s := range samples {
		values = append(values, s[what])
	}
	slices.Sort(values)
	return values[len(values)/2]
}
