//go:build unix

package history

import (
	"testing"
	"time"
)

// Process a holds x from 1000 and, with a TTL of 1 s, trusts it until 5000.
func TestNeedlessLosses(t *testing.T) {
	outage := func(name string, from, to Instant, spared bool) func(*builder) {
		return func(h *builder) {
			h.add(Broke, "", name, 0, 0, from)
			if spared {
				h.event(Spared, "", from)
			}
			if to != 0 {
				h.add(Healed, "", name, 0, 0, to)
			}
		}
	}
	pause := func(process string, from, to Instant) func(*builder) {
		return func(h *builder) {
			h.event(Stopped, process, from)
			h.event(Resumed, process, to)
		}
	}
	for _, tt := range []struct {
		name  string
		fault func(*builder)
		want  int
	}{
		{"no fault", func(*builder) {}, 1},
		{"a transient fault", func(h *builder) { h.event(Cut, "", 4500) }, 1},
		{"an outage during the last lease", outage("", 4100, 4200, false), 0},
		{"an outage that does not end", outage("", 2000, 0, false), 0},
		{"an outage that leaves a path", outage("", 3000, 6000, true), 1},
		{"an outage before the last lease", outage("", 2000, 3900, false), 1},
		{"an outage after the loss", outage("", 5200, 6000, false), 1},
		{"an outage of the name", outage("x", 4100, 4200, false), 0},
		{"an outage of another name", outage("y", 4100, 4200, false), 1},
		{"a pause during the last lease", pause("a", 4100, 4900), 0},
		{"a pause after the last stamp", pause("a", 5010, 5090), 0},
		{"a pause before the last lease", pause("a", 2000, 3900), 1},
		{"a pause of another process", pause("b", 4100, 4900), 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var h builder
			h.event(Started, "a", 1)
			h.event(Started, "b", 1)
			h.hold("b", "y", 1, 100, 200) // released
			h.hold("a", "x", 1, 1000, 5000)
			h.add(Lost, "a", "x", h.calls, 0, 5100)
			tt.fault(&h)
			h.event(Over, "", 9000)
			if losses, err := NeedlessLosses(h.records, time.Second); err != nil || len(losses) != tt.want {
				t.Errorf("NeedlessLosses = %q, %v; want %d", losses, err, tt.want)
			}
		})
	}
}

// A lease can be older than its call: LockAll records its holds last, and a local handoff continues
// the previous lease.
func TestOutageBeforeTheCallExplainsALoss(t *testing.T) {
	var h builder
	h.event(Started, "a", 1)
	h.add(Broke, "", "", 0, 0, 4300)
	h.add(Healed, "", "", 0, 0, 4800)
	h.hold("a", "x", 1, 4900, 5000)
	h.add(Lost, "a", "x", h.calls, 0, 5100)
	h.event(Over, "", 9000)
	if losses, err := NeedlessLosses(h.records, time.Second); err != nil || len(losses) != 0 {
		t.Errorf("NeedlessLosses = %q, %v; want none", losses, err)
	}
}
