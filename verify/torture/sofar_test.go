//go:build unix

package torture

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/verify/history"
)

func TestPartialHistoryHasNoFalseViolations(t *testing.T) {
	at := func(ms int) history.Instant { return history.Instant(time.Duration(ms) * time.Millisecond) }
	records := func() []history.Record {
		return []history.Record{
			{Kind: history.Started, At: at(1), Process: "a"},
			{Kind: history.Started, At: at(1), Process: "b"},
			{Kind: history.Want, At: at(2), Process: "a", Call: 1, Name: "x"},
			{Kind: history.Want, At: at(2), Process: "b", Call: 1, Name: "x"},
			{Kind: history.Hold, At: at(3), Process: "a", Call: 1, Name: "x", Fence: 1},
			{Kind: history.Wrote, At: at(4), Process: "a", Call: 1, Name: "x", Fence: 1},
			// b's hold is missing because its file was read earlier.
			{Kind: history.Wrote, At: at(900), Process: "b", Call: 1, Name: "x", Fence: 2},
		}
	}
	late := func(records []history.Record) int {
		t.Helper()
		v, err := history.Check(records, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		return v.Count(history.Late)
	}
	if n := late(soFar(records(), at(800))); n != 0 {
		t.Errorf("%d late writes", n)
	}
	if n := late(soFar(records(), at(1000))); n != 1 {
		t.Errorf("%d late writes without truncation, want 1", n)
	}
}
