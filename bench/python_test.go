//go:build unix

package main

import (
	"errors"
	"reflect"
	"testing"
	"time"
)

func TestMergeHoldsCountsOnlyHandoffsAsIdle(t *testing.T) {
	got, err := mergeHolds([][]timedHold{
		{{Requested: 10, Acquired: 11, Released: 20}, {Requested: 40, Acquired: 42, Released: 50}},
		{{Requested: 12, Acquired: 25, Released: 30}},
	})
	want := []worker{
		{Turns: 2, Last: 40, Waits: []time.Duration{1, 2}},
		{Turns: 1, Last: 20, Waits: []time.Duration{13}, Idle: []time.Duration{5}},
	}
	if err != nil || !reflect.DeepEqual(got.Workers, want) {
		t.Errorf("got %+v, %v; want %+v", got.Workers, err, want)
	}
}

func TestMergeHoldsRejectsOverlap(t *testing.T) {
	_, err := mergeHolds([][]timedHold{{{Acquired: 1, Released: 3}}, {{Acquired: 2, Released: 4}}})
	if !errors.Is(err, errOverlap) {
		t.Errorf("got %v, want %v", err, errOverlap)
	}
}

func TestRateWithinIgnoresLateWaiters(t *testing.T) {
	holds := []timedHold{{Acquired: 11 * time.Second}, {Acquired: 10 * time.Second}, {Acquired: time.Minute}}
	if got := rateWithin(holds, 2*time.Second); got != 1 {
		t.Errorf("got %v per second, want 1", got)
	}
}

func TestParseRollupSeparatesSharedMemory(t *testing.T) {
	got := parseRollup(`00400000-7ffc1000 ---p 00000000 00:00 0 [rollup]
Rss:               30720 kB
Pss:                7168 kB
Pss_Anon:           5120 kB
Shared_Clean:      24576 kB
Private_Clean:      1024 kB
Private_Dirty:      5120 kB
SwapPss:              64 kB
`)
	want := figures{agentRSS: 30 << 20, agentPSS: 7 << 20, agentPrivate: 6 << 20}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
