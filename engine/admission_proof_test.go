//go:build proof

package engine

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const sec = time.Second

// steadyScenes have one group, whose demand the lock can serve.
func steadyScenes() (scenes []scene) {
	for _, row := range []struct {
		slots int
		group
	}{
		{0, group{processes: 16, callers: 1, wait: sec, hold: 40 * ms, maxPause: 100 * ms}},
		{0, group{processes: 16, callers: 1, wait: 600 * ms, hold: 25 * ms, maxPause: 50 * ms}},
		{0, group{processes: 16, callers: 1, wait: 300 * ms, hold: 5 * ms, maxPause: 20 * ms}},
		{0, group{processes: 12, callers: 1, wait: 150 * ms, hold: 5 * ms, maxPause: 20 * ms}},
		{0, group{processes: 8, callers: 1, wait: 400 * ms, hold: 25 * ms, maxPause: 50 * ms}},
		{0, group{processes: 5, callers: 1, wait: 100 * ms, hold: 5 * ms, maxPause: 20 * ms}},
		{0, group{processes: 5, callers: 1, wait: 100 * ms, hold: 12 * ms, maxPause: 20 * ms}},
		{0, group{processes: 12, callers: 4, wait: sec, hold: 10 * ms, maxPause: 100 * ms}},
		{0, group{processes: 16, rate: 25, wait: sec, hold: 25 * ms}},
		{0, group{processes: 8, rate: 25, wait: 500 * ms, hold: 25 * ms}},
		{4, group{processes: 16, callers: 1, wait: 250 * ms, hold: 40 * ms, maxPause: 20 * ms}},
		{5, group{processes: 4, callers: 8, wait: sec, hold: 100 * ms, maxPause: 100 * ms}},
		{5, group{processes: 8, callers: 8, wait: 2 * sec, hold: 100 * ms, maxPause: 100 * ms}},
		{10, group{processes: 16, callers: 8, wait: 5 * sec, hold: 200 * ms, maxPause: 100 * ms}},
		{10, group{processes: 8, rate: 40, wait: 2 * sec, hold: 200 * ms}},
		{10, group{processes: 4, rate: 40, wait: sec, hold: 200 * ms}},
		{10, group{processes: 16, rate: 40, wait: 5 * sec, hold: 200 * ms}},
	} {
		scenes = append(scenes, sceneOf(row.slots, row.group))
	}
	return scenes
}

func sceneOf(slots int, groups ...group) scene {
	s := scene{title: fmt.Sprint(slots, " slots"), slots: slots, groups: groups}
	for _, g := range groups {
		s.title += fmt.Sprintf("; %dx%d, rate %v, wait %v, hold %v", g.processes, g.callers, g.rate, g.wait, g.hold)
		if g.holdsAreUnequal {
			s.title += ", unequal"
		}
		if g.areReaders {
			s.title += ", readers"
		}
	}
	return s
}

// mixedScenes have groups that differ in their patience, their size or their mode.
func mixedScenes() []scene {
	const hold = 200 * ms
	readers := sceneOf(0,
		group{processes: 4, rate: 60, wait: sec, hold: 30 * ms, areReaders: true},
		group{processes: 2, rate: 2, wait: sec, hold: 100 * ms})
	patientWorkers := sceneOf(0,
		group{processes: 14, callers: 1, hold: 40 * ms, maxPause: ms},
		group{processes: 2, rate: 3, wait: sec, hold: 40 * ms})
	return []scene{
		batchBesideWeb(4, 12, sec, true),
		batchBesideWeb(8, 10, 1500*ms, true),
		batchBesideWeb(4, 10, sec, false), batchBesideWeb(4, 10, sec, false).withStall(),
		batchBesideWeb(4, 10, 2*sec, false), batchBesideWeb(4, 10, 2*sec, false).withStall(),
		batchBesideWeb(4, 6, 500*ms, false).withStall(),
		batchBesideWeb(14, 2, 700*ms, false), batchBesideWeb(14, 2, 700*ms, true),
		batchBesideWeb(1, 200, 2*sec, false),
		patientWorkers, patientWorkers.withStall(),
		readers, readers.withStall(),
		sceneOf(0,
			group{processes: 4, callers: 8, wait: sec, hold: 50 * ms, maxPause: 50 * ms, areReaders: true},
			group{processes: 2, callers: 1, wait: sec, hold: 100 * ms, maxPause: 500 * ms}),
		sceneOf(2,
			group{processes: 1, callers: 16, wait: 4 * sec, hold: hold, maxPause: ms},
			group{processes: 8, callers: 1, wait: 4 * sec, hold: hold, maxPause: ms}),
		sceneOf(4,
			group{processes: 1, callers: 32, wait: 3 * sec, hold: hold, maxPause: ms},
			group{processes: 3, callers: 4, wait: 3 * sec, hold: hold, maxPause: ms}),
	}
}

// sales have more demand than the lock can serve.
func sales() (scenes []scene) {
	for _, processes := range []int{8, 16} {
		scenes = append(scenes,
			sceneOf(0, group{processes: processes, rate: 40, wait: sec, hold: 50 * ms}),
			sceneOf(5, group{processes: processes, rate: 50, wait: 2 * sec, hold: 200 * ms}),
			sceneOf(5, group{processes: processes, rate: 27, wait: 2 * sec, hold: 200 * ms}))
	}
	return scenes
}

// distantScenes have a few processes whose store is far away for the length of their wait.
func distantScenes() (scenes []scene) {
	for _, g := range []group{
		{processes: 2, callers: 1, wait: 250 * ms, hold: 20 * ms, maxPause: 200 * ms},
		{processes: 3, callers: 1, wait: 250 * ms, hold: 20 * ms, maxPause: 200 * ms},
		{processes: 3, callers: 1, wait: 500 * ms, hold: 20 * ms, maxPause: 200 * ms},
		{processes: 6, callers: 1, wait: sec, hold: 20 * ms, maxPause: 200 * ms},
		{processes: 12, callers: 1, wait: 3 * sec, hold: 20 * ms, maxPause: 200 * ms},
	} {
		s := sceneOf(0, g)
		s.distance = 30 * ms
		s.title += ", distant"
		scenes = append(scenes, s)
	}
	return scenes
}

// tightScenes have a full queue that takes about three quarters of the wait.
func tightScenes() (scenes []scene) {
	const handoff = 3 * ms
	for _, processes := range []int{2, 3, 5, 8, 16} {
		for _, wait := range []time.Duration{100 * ms, 250 * ms, sec} {
			hold := (wait*2/3/time.Duration(processes-1) - handoff).Round(ms)
			for _, maxPause := range []time.Duration{hold / 2, 3 * hold} {
				s := sceneOf(0, group{processes: processes, callers: 1, wait: wait, hold: hold, maxPause: maxPause})
				s.title += fmt.Sprint(", pause ", maxPause)
				scenes = append(scenes, s)
			}
		}
	}
	return scenes
}

// drawScene returns the scene of a seed. It has 2 to 16 processes.
func drawScene(seed uint64) scene {
	random := rand.New(rand.NewPCG(seed, 7))
	between := func(low, high float64) float64 { return low * math.Pow(high/low, random.Float64()) }
	g := group{
		processes:       []int{2, 4, 8, 12, 16}[random.IntN(5)],
		wait:            []time.Duration{100 * ms, 500 * ms, sec, 2 * sec, 5 * sec}[random.IntN(5)],
		holdsAreUnequal: random.IntN(2) == 0,
	}
	slots := []int{0, 0, 4, 10}[random.IntN(4)]
	holdsPerSecond := between(5, 50)
	g.hold = time.Duration(float64(sec) * float64(max(slots, 1)) / holdsPerSecond).Round(ms)
	if random.IntN(2) == 0 {
		g.rate = math.Round(holdsPerSecond * between(0.5, 2))
	} else {
		g.callers = []int{1, 4, 8}[random.IntN(3)]
		g.maxPause = 100 * ms
	}
	if random.IntN(2) == 0 {
		return sceneOf(slots, g).withStall()
	}
	return sceneOf(slots, g)
}

func ordinaryScenes() []scene {
	const drawnScenes = 40
	scenes := append(mixedScenes(), sales()...)
	for _, s := range steadyScenes() {
		scenes = append(scenes, s, s.withStall())
	}
	for seed := range uint64(drawnScenes) {
		scenes = append(scenes, drawScene(seed))
	}
	return slices.Concat(scenes, distantScenes(), tightScenes())
}

// With -v, each scene logs its timeouts, its order and its requests.
func TestOrdinaryCallersAreServedAsByTheQueue(t *testing.T) {
	const length = 15 * sec
	for _, on := range []stage{{notifies: true, length: length}, {length: length}, {notifies: true, lockerIsNew: true, length: length}} {
		for _, s := range ordinaryScenes() {
			t.Run(fmt.Sprint(on, "/", s.title), func(t *testing.T) {
				t.Parallel()
				s.mustMatchTheQueue(t, on)
			})
		}
	}
}
