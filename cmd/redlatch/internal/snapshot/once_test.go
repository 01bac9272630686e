package snapshot

import (
	"strconv"
	"testing"
	"time"
)

func TestFilterRemembersALimitedNumberOfRecords(t *testing.T) {
	f := onceFilter{found: make(map[string]time.Time)}
	for i := range maxOnceRecords {
		f.remember(strconv.Itoa(i), time.Time{})
	}
	if f.limit.Reached.Load() {
		t.Error("the filter reports omitted records although it has all")
	}
	f.remember("another", time.Time{})
	if len(f.found) != maxOnceRecords || !f.limit.Reached.Load() {
		t.Errorf("the filter has %d records, and Reached is %v; want %d and true", len(f.found), f.limit.Reached.Load(), maxOnceRecords)
	}
}
