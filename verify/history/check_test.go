//go:build unix

package history

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

const (
	ms    = Instant(time.Millisecond)
	limit = 2 * time.Second
)

// builder builds a history. Times are in milliseconds.
type builder struct {
	records []Record
	calls   uint64
}

func (h *builder) add(k Kind, process, name string, call, fence uint64, at Instant) {
	h.records = append(h.records, Record{k, process, name, call, fence, at * ms, ""})
}

func (h *builder) want(process, name string, at Instant) uint64 {
	h.calls++
	h.add(Want, process, name, h.calls, 0, at)
	return h.calls
}

// hold adds an immediately granted call with the given stamps.
func (h *builder) hold(process, name string, fence uint64, stamps ...Instant) {
	call := h.want(process, name, stamps[0]-1)
	for _, at := range stamps {
		h.add(Hold, process, name, call, fence, at)
	}
	h.add(Ended, process, name, call, 0, stamps[len(stamps)-1]+2)
}

// part adds a shared hold.
func (h *builder) part(process, name string, weight, capacity int, stamps ...Instant) {
	call := h.want(process, name, stamps[0]-1)
	h.records[len(h.records)-1].Note = Share(weight, capacity)
	for _, at := range stamps {
		h.add(Hold, process, name, call, call, at)
	}
	h.add(Ended, process, name, call, 0, stamps[len(stamps)-1]+2)
}

func (h *builder) event(k Kind, process string, at Instant) { h.add(k, process, "", 0, 0, at) }

func (h *builder) seen(process, name string, at Instant) { h.add(Seen, process, name, 0, 0, at) }

func TestCheck(t *testing.T) {
	for _, tt := range []struct {
		name  string
		build func(h *builder)
		want  string // kinds of the faults
	}{
		{"nothing happened", func(h *builder) {}, ""},
		{"one after the other", func(h *builder) {
			h.hold("a", "x", 1, 10, 20, 30)
			h.hold("b", "x", 2, 40, 50)
		}, ""},
		{"a wait while the service is broken", func(h *builder) {
			h.want("a", "x", 10)
			h.event(Broke, "", 100)
			h.event(Healed, "", 9_000)
			h.event(Over, "", 10_500)
		}, ""},
		{"a wait after the service was healed", func(h *builder) {
			h.want("a", "x", 10)
			h.event(Broke, "", 100)
			h.event(Healed, "", 5_000)
			h.event(Over, "", 10_000)
		}, "stuck"},
		{"readers", func(h *builder) {
			h.part("a", "x", 1, 1000, 10, 50)
			h.part("b", "x", 1, 1000, 20, 60)
		}, ""},
		{"a writer among readers", func(h *builder) {
			h.part("a", "x", 1, 1000, 10, 50)
			h.hold("b", "x", 2, 20, 60)
		}, "overlap"},
		{"all permits held", func(h *builder) {
			h.part("a", "x", 2, 3, 10, 50)
			h.part("b", "x", 1, 3, 20, 60)
		}, ""},
		{"a permit too many", func(h *builder) {
			h.part("a", "x", 1, 2, 10, 50)
			h.part("b", "x", 1, 2, 20, 60)
			h.part("c", "x", 1, 2, 30, 60)
		}, "overlap"},
		{"a permit after another", func(h *builder) {
			h.part("a", "x", 1, 2, 10, 50)
			h.part("b", "x", 1, 2, 20, 25)
			h.part("c", "x", 1, 2, 30, 60)
		}, ""},
		{"a wait while that name is broken", func(h *builder) {
			h.want("a", "x", 10)
			h.add(Broke, "", "x", 0, 0, 100)
			h.add(Healed, "", "x", 0, 0, 9_000)
		}, ""},
		{"a wait while another name is broken", func(h *builder) {
			h.want("a", "x", 10)
			h.add(Broke, "", "y", 0, 0, 100)
			h.add(Healed, "", "y", 0, 0, 9_000)
		}, "stuck"},
		{"a wait before the service was broken", func(h *builder) {
			h.want("a", "x", 10)
			h.event(Broke, "", 3_000)
			h.event(Over, "", 3_500)
		}, "stuck"},
		{"overlap caused by data loss", func(h *builder) {
			h.hold("a", "x", 1, 10, 50)
			h.event(Forgot, "", 20)
			h.hold("b", "x", 2, 30, 60)
		}, ""},
		{"overlap before data loss", func(h *builder) {
			h.hold("a", "x", 1, 10, 50)
			h.hold("b", "x", 2, 30, 60)
			h.event(Forgot, "", 40)
		}, "overlap"},
		{"overlap of two holds acquired after data loss", func(h *builder) {
			h.event(Forgot, "", 5)
			h.hold("a", "x", 1, 10, 50)
			h.hold("b", "x", 2, 30, 60)
		}, "overlap"},
		{"fence decreases after data loss", func(h *builder) {
			h.hold("a", "x", 2, 10, 20)
			h.event(Forgot, "", 25)
			h.hold("b", "x", 1, 30, 60)
		}, "fence"},
		{"a job that is done again", func(h *builder) {
			h.hold("a", "x", 1, 10, 20)
			h.add(Did, "a", "x", 1, 0, 21)
			h.hold("b", "x", 2, 30, 40)
		}, "done again"},
		{"a job that failed before it was done", func(h *builder) {
			h.hold("a", "x", 1, 10, 20)
			h.hold("b", "x", 2, 30, 40)
			h.add(Did, "b", "x", 2, 0, 41)
		}, ""},
		{"job repeated after data loss", func(h *builder) {
			h.hold("a", "x", 1, 10, 20)
			h.add(Did, "a", "x", 1, 0, 21)
			h.event(Forgot, "", 25)
			h.hold("b", "x", 2, 30, 40)
		}, ""},
		{"timely writes", func(h *builder) {
			h.hold("a", "x", 1, 10, 20)
			h.add(Wrote, "a", "x", 1, 1, 15)
			h.hold("b", "x", 2, 30, 40)
			h.add(Wrote, "b", "x", 2, 2, 35)
			h.add(Refused, "a", "x", 1, 1, 36)
		}, ""},
		{"late write before the next holder writes", func(h *builder) {
			h.hold("a", "x", 1, 10, 20)
			h.hold("b", "x", 2, 30, 40)
			h.add(Wrote, "a", "x", 1, 1, 35)
			h.add(Wrote, "b", "x", 2, 2, 36)
		}, ""},
		{"a write that comes late", func(h *builder) {
			h.hold("a", "x", 1, 10, 20)
			h.hold("b", "x", 2, 30, 40)
			h.add(Wrote, "b", "x", 2, 2, 35)
			h.add(Wrote, "a", "x", 1, 1, 36)
		}, "late write"},
		{"two names at one time", func(h *builder) {
			h.hold("a", "x", 1, 10, 50)
			h.hold("b", "y", 1, 20, 40)
		}, ""},
		{"adjacent holds", func(h *builder) {
			h.hold("a", "x", 1, 10, 30)
			h.hold("b", "x", 2, 30, 40)
		}, ""},
		{"lone stamps one after the other", func(h *builder) {
			h.hold("a", "x", 1, 10)
			h.hold("b", "x", 2, 10)
			h.hold("c", "x", 3, 11)
		}, ""},
		{"A, B, A", func(h *builder) {
			h.hold("a", "x", 1, 10, 30)
			h.hold("b", "x", 2, 20)
		}, "overlap"},
		{"A, B, A, B", func(h *builder) {
			h.hold("a", "x", 1, 10, 30)
			h.hold("b", "x", 2, 20, 40)
		}, "overlap"},
		{"B holds while A is paused, and A still trusts its lock", func(h *builder) {
			h.hold("a", "x", 1, 10, 20, 900)
			h.event(Stopped, "a", 25)
			h.event(Resumed, "a", 890)
			h.hold("b", "x", 2, 500, 510)
		}, "overlap"},
		{"B holds while A is paused, and A detects the loss", func(h *builder) {
			h.hold("a", "x", 1, 10, 20)
			h.event(Stopped, "a", 25)
			h.event(Resumed, "a", 890)
			h.hold("b", "x", 2, 500, 510)
		}, ""},
		{"one process twice", func(h *builder) {
			h.hold("a", "x", 1, 10, 30)
			h.hold("a", "x", 2, 20)
		}, "overlap"},
		{"a long one over two short ones", func(h *builder) {
			h.hold("a", "x", 1, 10, 90)
			h.hold("b", "x", 2, 20, 30)
			h.hold("c", "x", 3, 40, 50)
		}, "overlap overlap"},
		{"three at once", func(h *builder) {
			h.hold("a", "x", 1, 10, 50)
			h.hold("b", "x", 2, 20, 60)
			h.hold("c", "x", 3, 30, 70)
		}, "overlap overlap overlap"},
		{"repeated fence", func(h *builder) {
			h.hold("a", "x", 7, 10)
			h.hold("b", "x", 7, 20)
		}, "fence"},
		{"a fence below the one before the last", func(h *builder) {
			h.hold("a", "x", 7, 10)
			h.hold("b", "x", 9, 20)
			h.hold("c", "x", 8, 30)
		}, "fence"},
		{"overlapping holds of one process share a fence", func(h *builder) {
			h.hold("a", "x", 7, 10, 30)
			h.hold("a", "x", 7, 20, 40)
		}, "overlap fence"},
		{"free name is never acquired", func(h *builder) {
			h.want("a", "x", 0)
		}, "stuck"},
		{"name is repeatedly acquired within the limit", func(h *builder) {
			h.want("a", "x", 0)
			for i := range Instant(10) {
				h.hold("b", "x", uint64(i+1), 1000*i+900)
			}
		}, ""},
		{"a call that gave up in time", func(h *builder) {
			call := h.want("a", "x", 0)
			h.add(Gave, "a", "x", call, 0, 1900)
		}, ""},
		{"no waiters", func(h *builder) {
			h.hold("a", "x", 1, 10)
			h.hold("b", "x", 2, 9000)
		}, ""},
		{"a short hold long ago, and a waiter", func(h *builder) {
			h.hold("a", "x", 1, 10)
			h.want("b", "x", 500)
			h.hold("a", "x", 2, 5000)
		}, "stuck stuck"},
		{"paused waiter", func(h *builder) {
			call := h.want("a", "x", 0)
			h.event(Stopped, "a", 1000)
			h.event(Resumed, "a", 8500)
			h.add(Hold, "a", "x", call, 1, 9990)
		}, ""},
		{"resumed waiter exceeds the limit", func(h *builder) {
			call := h.want("a", "x", 0)
			h.event(Stopped, "a", 1000)
			h.event(Resumed, "a", 7000)
			h.add(Hold, "a", "x", call, 1, 9990)
		}, "stuck"},
		{"killed waiter", func(h *builder) {
			h.want("a", "x", 0)
			h.event(Killed, "a", 1000)
		}, ""},
		{"the lock goes to frozen processes, one after the other", func(h *builder) {
			call := h.want("a", "x", 0)
			h.event(Stopped, "b", 10)
			h.event(Killed, "c", 10)
			h.event(Stopped, "d", 3600) // granted while running, but paused before its first stamp
			for i, frozen := range []string{"b", "c", "d"} {
				h.seen(frozen, "x", Instant(20+i*1750))
			}
			h.add(Hold, "a", "x", call, 1, 5000)
			h.add(Hold, "a", "x", call, 1, 9990)
		}, ""},
		{"running processes ignore their grants", func(h *builder) {
			h.want("a", "x", 0)
			for i := range Instant(9) {
				h.seen("b", "x", 1000*i)
			}
		}, "stuck"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := &builder{}
			for _, p := range []string{"a", "b", "c", "d"} {
				h.event(Started, p, 0)
			}
			tt.build(h)
			h.event(Over, "", 10000)
			v, err := Check(h.records, limit)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, f := range v.Faults {
				got = append(got, string(f.Kind))
			}
			if got := strings.Join(got, " "); got != tt.want {
				t.Errorf("found %q, want %q:\n%v", got, tt.want, v.Faults)
			}
		})
	}
}

func TestCheckRejectsMalformedHistory(t *testing.T) {
	start := func(h *builder) { h.event(Started, "a", 0) }
	for name, build := range map[string]func(h *builder){
		"without an end":            nil,
		"a stamp without a call":    func(h *builder) { h.add(Hold, "a", "x", 1, 1, 1) },
		"a stamp for another name":  func(h *builder) { h.add(Hold, "a", "y", h.want("a", "x", 0), 1, 1) },
		"two calls with one number": func(h *builder) { h.want("a", "x", 0); h.calls--; h.want("a", "x", 1) },
		"a fence that changes": func(h *builder) {
			c := h.want("a", "x", 0)
			h.add(Hold, "a", "x", c, 1, 1)
			h.add(Hold, "a", "x", c, 2, 2)
		},
		"process stopped before it started": func(h *builder) { h.event(Stopped, "b", 1) },
		"process started twice":             func(h *builder) { h.event(Started, "a", 1) },
		"unknown kind":                      func(h *builder) { h.add("hm", "a", "x", h.want("a", "x", 0), 0, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			h := &builder{}
			start(h)
			if build != nil {
				build(h)
			}
			if name != "without an end" {
				h.event(Over, "", 10)
			}
			if v, err := Check(h.records, limit); err == nil {
				t.Errorf("malformed history was accepted: %+v", v)
			}
		})
	}
}

func TestCheckMatchesBruteForce(t *testing.T) {
	type hold struct {
		from, to Instant
		fence    uint64
	}
	together := func(a, b hold) bool {
		for at := a.from; at <= a.to; at++ {
			// Holds that only touch at their endpoints do not overlap.
			if b.from <= at && at <= b.to && (a.from < at && at < a.to || b.from < at && at < b.to) {
				return true
			}
		}
		return false
	}
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		h := &builder{}
		var holds []hold
		for _, from := range random.Perm(200)[:12] { // no two begin at one instant
			to, fence := Instant(from+random.IntN(30)), random.Uint64N(50)
			h.hold("a", "x", fence, Instant(from), to)
			holds = append(holds, hold{Instant(from), to, fence})
		}
		h.event(Started, "a", 0)
		h.event(Over, "", 500)
		overlap, fence := 0, 0
		for i, b := range holds {
			below := false
			for j, a := range holds {
				if i < j && together(a, b) {
					overlap++
				}
				below = below || a.from < b.from && a.fence >= b.fence
			}
			if below {
				fence++
			}
		}
		v, err := Check(h.records, limit)
		if err != nil {
			t.Fatal(err)
		}
		if v.Count(Overlap) != overlap || v.Count(Fence) != fence {
			t.Fatalf("seed %d: %s; brute force finds %d overlaps and %d fences", seed, v.Summary(), overlap, fence)
		}
	}
}

func TestLogRoundTrip(t *testing.T) {
	dir := t.TempDir()
	var want []Record
	for _, process := range []string{"1.1", "2.1"} {
		log, err := OpenLog(dir, process)
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(100) {
			r := Record{Hold, process, "orders/\t4\n2", i, 1<<53 - 1, Now(), `"quoted" ` + fmt.Sprint(i)}
			log.Add(r)
			want = append(want, r)
		}
		if process == "2.1" { // a kill in the middle of a write
			if _, err := log.file.WriteString("hold\t2.1\t\"x\"\t1"); err != nil {
				t.Fatal(err)
			}
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
	}
	got, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(got) != len(want) {
		t.Fatalf("%d records read, %d written", len(got), len(want))
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("read %+v, written %+v", got[i], want[i])
		}
	}
	if _, err := OpenLog(dir, "1.1"); err == nil {
		t.Error("a log was opened twice")
	}
}
