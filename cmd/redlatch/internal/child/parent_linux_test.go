package child

import (
	"os/exec"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestSubprocessesNeedProofOfDescent(t *testing.T) {
	const reaper, parent, worker, session = 1, 100, 200, 50
	const since, until = 1000, 2000
	mark := func(owner int, ticks Mark) Mark { return Mark(owner)<<markTimeBits | ticks }
	p := &Parent{process: process{pid: parent, session: session, started: 10}}
	others := []process{
		{pid: reaper, started: 1, mark: mark(reaper, since)},
		{pid: parent, parent: reaper, session: session, started: 10, mark: mark(parent, until)},
		{pid: worker, parent: reaper, session: session, started: 20, mark: mark(worker, since)},
	}
	for name, c := range map[string]struct {
		process process
		want    bool
	}{
		"began with the lock":          {process{parent: reaper, session: session, mark: mark(parent, since)}, true},
		"began under a later lock":     {process{parent: reaper, session: session, mark: mark(parent, until)}, true},
		"in the parent's new session":  {process{parent: reaper, session: parent, mark: mark(parent, since)}, true},
		"began before the lock":        {process{parent: reaper, session: session, mark: mark(parent, since-1)}, false},
		"of a process with the old ID": {process{parent: reaper, session: session, mark: mark(parent, until+1)}, false},
		"in its own session":           {process{parent: reaper, session: 300, mark: mark(parent, since)}, false},
		"another worker's orphan":      {process{parent: reaper, session: session, mark: mark(worker, since)}, false},
		"child of a forked worker":     {process{parent: worker, session: session, mark: mark(parent, since)}, false},
		"without a mark":               {process{parent: reaper, session: session, mark: ^Mark(0)}, false},
		"zombie":                       {process{parent: reaper, session: session, mark: mark(parent, since), state: 'Z'}, false},
	} {
		c.process.pid = 300
		c.process.started = 30
		var want []process
		if c.want {
			want = append(want, c.process)
		}
		got := p.subprocesses(append(slices.Clone(others), c.process), mark(parent, since), mark(parent, until))
		if !slices.Equal(got, want) {
			t.Errorf("%s: subprocesses = %+v, want %+v", name, got, want)
		}
	}
}

// startSleeper starts a process with the given limit for its resident set, and returns its ID.
func startSleeper(t *testing.T, limit unix.Rlimit) int {
	t.Helper()
	sleeper := exec.Command("sleep", "1000")
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = sleeper.Process.Kill()
		_ = sleeper.Wait()
	})
	if err := unix.Prlimit(sleeper.Process.Pid, unix.RLIMIT_RSS, &limit, nil); err != nil {
		t.Fatal(err)
	}
	return sleeper.Process.Pid
}

func TestMarkKeepsARealLimit(t *testing.T) {
	const gibibyte = 1 << 30
	for _, limit := range []unix.Rlimit{{Cur: gibibyte, Max: unix.RLIM_INFINITY}, {Cur: gibibyte, Max: gibibyte}} {
		pid := startSleeper(t, limit)
		NewParent(pid).Mark()
		var got unix.Rlimit
		if err := unix.Prlimit(pid, unix.RLIMIT_RSS, nil, &got); err != nil || got != limit {
			t.Errorf("limit = %+v, %v; want %+v", got, err, limit)
		}
	}
}

func TestMarkKeepsARealLimitThatIsSetLater(t *testing.T) {
	const gibibyte = 1 << 30
	for _, limit := range []unix.Rlimit{{Cur: gibibyte, Max: unix.RLIM_INFINITY}, {Cur: gibibyte, Max: gibibyte}} {
		pid := startSleeper(t, unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY})
		p := NewParent(pid)
		if err := unix.Prlimit(pid, unix.RLIMIT_RSS, &limit, nil); err != nil {
			t.Fatal(err)
		}
		p.Mark()
		var got unix.Rlimit
		if err := unix.Prlimit(pid, unix.RLIMIT_RSS, nil, &got); err != nil || got != limit {
			t.Errorf("limit = %+v, %v; want %+v", got, err, limit)
		}
	}
}

// A process can have several agents.
func TestMarkKeepsALaterMark(t *testing.T) {
	pid := startSleeper(t, unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY})
	p := NewParent(pid)
	later := p.Mark() + Mark(24*time.Hour/markTick)
	if err := unix.Prlimit(pid, unix.RLIMIT_RSS, &unix.Rlimit{Cur: uint64(later), Max: unix.RLIM_INFINITY}, nil); err != nil {
		t.Fatal(err)
	}
	p.Mark()
	if got, _ := stat(pid); got.mark != later {
		t.Errorf("mark = %d, want %d", got.mark, later)
	}
}
