package dashboard

import (
	"slices"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/snapshot"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

const (
	timeLabels  = 5
	minTimeSpan = 5 * time.Minute // the labels have a resolution of one minute

	// A bar's width, as a fraction of the time axis.
	minTimelineBar, maxTimelineBar = 0.005, 0.02
)

// timeline is a chart whose horizontal axis is time, so a missed run leaves a gap.
type timeline struct {
	chart

	Missed []moment // expected times that no success met
	Labels []moment
}

type moment struct {
	At time.Time
	X  string
}

// newTimeline lays out a job's runs from the oldest one until now. The job must have a run.
func newTimeline(j *snapshot.Job, now time.Time) timeline {
	var starts []time.Time
	for _, r := range j.Runs {
		starts = append(starts, r.Start)
	}
	slices.SortFunc(starts, time.Time.Compare)
	end := slices.MaxFunc([]time.Time{now, starts[len(starts)-1]}, time.Time.Compare) // the store's clock may be ahead
	span := max(end.Sub(starts[0]), minTimeSpan)
	span += span / 50 // room for the oldest bar
	begin := end.Add(-span)
	position := func(at time.Time) float64 { return float64(at.Sub(begin)) / float64(span) }

	width := min(max(barWidth*float64(medianGap(starts, span))/float64(span), minTimelineBar), maxTimelineBar)
	t := timeline{chart: newChart(j.Runs, width, func(i int) float64 { return min(position(j.Runs[i].Start), 1-width/2) })}
	for _, at := range j.Missed(begin, end) {
		t.Missed = append(t.Missed, moment{at, percent(position(at), 1)})
	}
	if len(t.Missed) > 0 {
		t.Description += ", " + view.Count(len(t.Missed), "expected run") + " missed"
	}
	for i := range timeLabels {
		x := float64(i) / (timeLabels - 1)
		t.Labels = append(t.Labels, moment{begin.Add(time.Duration(x * float64(span))), percent(x, 1)})
	}
	return t
}

// medianGap returns the median time between consecutive starts, or fallback if there is only one.
func medianGap(starts []time.Time, fallback time.Duration) time.Duration {
	var gaps []time.Duration
	for i := 1; i < len(starts); i++ {
		gaps = append(gaps, starts[i].Sub(starts[i-1]))
	}
	if len(gaps) == 0 {
		return fallback
	}
	slices.Sort(gaps)
	return gaps[len(gaps)/2]
}
