package lease

import (
	"cmp"
	"testing"
	"time"
)

// A line describes a full lock and its waiters.
type line struct {
	slots      int // 0 is an exclusive lock
	holdAge    time.Duration
	longJobs   int // the first holders, whose holds are half an hour old instead
	waiters    int
	areReaders bool          // of the waiters
	onSeal     OnSeal        // of the waiters
	processes  int           // of the waiters; 0 gives each its own
	firstWait  time.Duration // how long the holders and the first waiter have waited; the others have joined since
}

var admissionTime = time.UnixMicro(1 << 50)

func (l line) claim(pid int) Claim {
	c := Claim{ID: NewID(), TTL: time.Hour, Owner: Owner{Host: "web-1", PID: pid}}
	if l.slots > 0 {
		c.Mode = Permit
		c.Slots = l.slots
	}
	return c
}

func (l line) queue() *Queue {
	q := &Queue{Now: admissionTime}
	add := func(c Claim, joined, granted time.Time) {
		q.Last = NextTicket(q.Last, 0, 0, joined)
		q.Claims = append(q.Claims, Entry{Claim: c, Ticket: q.Last, Joined: joined, Granted: granted})
	}
	for i := range max(l.slots, 1) {
		granted := admissionTime.Add(-l.holdAge)
		if i < l.longJobs {
			granted = admissionTime.Add(-30 * time.Minute)
		}
		add(l.claim(0), granted.Add(-l.firstWait), granted)
	}
	for i := range l.waiters {
		waited := l.firstWait * time.Duration(l.waiters-i) / time.Duration(l.waiters)
		c := l.claim(1 + i%cmp.Or(l.processes, l.waiters))
		c.OnSeal = l.onSeal
		if l.areReaders {
			c.Mode = Shared
		}
		add(c, admissionTime.Add(-waited), time.Time{})
	}
	return q
}

// isQueued joins c, and checks that a refusal changes nothing.
func isQueued(t *testing.T, q *Queue, c Claim) bool {
	t.Helper()
	claims, last := len(q.Claims), q.Last
	st, err := q.Join(c, admissionTime)
	if err != nil {
		t.Fatal(err)
	}
	isUnchanged := len(q.Claims) == claims && q.Last == last
	if isRefused := st.State == Busy && isUnchanged; !isRefused && st.State != Waiting {
		t.Fatalf("the claim is %v, and the queue has %d claims instead of %d", st.State, len(q.Claims), claims)
	}
	return st.State == Waiting
}

func TestAdmission(t *testing.T) {
	const ms, sec, stalled = time.Millisecond, time.Second, time.Minute
	for _, tt := range []struct {
		title          string
		line           line
		left, readTime time.Duration
		age            time.Duration // of a claim that polls, or 0
		queued         bool
	}{
		// Giving up is cheap.
		{title: "39 waiters for 5 s", line: line{holdAge: stalled, waiters: 39}, left: 5 * sec, readTime: sec, queued: true},
		{title: "40 waiters for 5 s", line: line{holdAge: stalled, waiters: 40}, left: 5 * sec},
		{title: "the first waiter for 125 ms", line: line{holdAge: ms, firstWait: sec}, left: 125 * ms, queued: true},
		{title: "a poller behind 7 waiters", line: line{holdAge: stalled, waiters: 7, firstWait: sec}, left: sec, age: ms, queued: true},
		{title: "a poller behind 8 waiters", line: line{holdAge: stalled, waiters: 8, firstWait: sec}, left: sec, age: ms},
		{title: "a poller ahead of most waiters", line: line{holdAge: stalled, waiters: 50, firstWait: sec}, left: sec, age: 900 * ms, queued: true},

		// The claim will probably be served.
		{title: "the first waiter for 50 ms", line: line{holdAge: stalled}, left: 50 * ms, readTime: ms, queued: true},
		{title: "no time left", line: line{holdAge: ms}, left: -ms},
		{title: "the first waiter on a slow store", line: line{holdAge: 5 * ms}, left: 50 * ms, readTime: 13 * ms, queued: true},
		{title: "the second waiter on a slow store", line: line{holdAge: 5 * ms, waiters: 1}, left: 50 * ms, readTime: 13 * ms},
		{title: "a fast queue", line: line{holdAge: 15 * ms, waiters: 66, firstWait: 900 * ms}, left: sec, queued: true},
		{title: "a slow queue", line: line{holdAge: 16 * ms, waiters: 66, firstWait: 900 * ms}, left: sec},
		{title: "a fast semaphore", line: line{slots: 10, holdAge: 150 * ms, waiters: 66}, left: sec, queued: true},
		{title: "a slow semaphore", line: line{slots: 10, holdAge: 160 * ms, waiters: 66}, left: sec},
		{title: "15 processes beside long jobs", line: line{slots: 4, longJobs: 3, holdAge: ms, waiters: 15, firstWait: 300 * ms}, left: sec, queued: true},
		{title: "16 processes beside long jobs", line: line{slots: 4, longJobs: 3, holdAge: ms, waiters: 16, firstWait: 300 * ms}, left: sec},
		{title: "a small fleet whose newest holder has waited for longer", line: line{slots: 4, holdAge: ms, waiters: 15, firstWait: sec}, left: sec},
		{title: "4 waiters behind one long hold", line: line{holdAge: 1300 * ms, waiters: 4}, left: 600 * ms, readTime: ms, queued: true},
		{title: "15 waiters behind one long hold", line: line{holdAge: stalled, waiters: 15}, left: sec, readTime: ms, queued: true},
		{title: "16 waiters behind one long hold", line: line{holdAge: stalled, waiters: 16}, left: sec, readTime: ms},
		{title: "a small fleet whose holder has just had time", line: line{holdAge: 10 * ms, waiters: 4, firstWait: 85 * ms}, left: 100 * ms, queued: true},
		{title: "a small fleet without time for the current hold", line: line{holdAge: 15 * ms, waiters: 4, firstWait: 85 * ms}, left: 100 * ms},
		{title: "a crowd whose holder has waited for longer", line: line{holdAge: ms, waiters: 16, firstWait: sec}, left: sec},
		{title: "a burst after a new grant", line: line{holdAge: ms, waiters: 200}, left: sec},
		{title: "readers that share a turn", line: line{holdAge: 100 * ms, waiters: 30, areReaders: true}, left: sec, queued: true},
		{title: "waiters for one result", line: line{holdAge: 100 * ms, waiters: 30, onSeal: SealFail}, left: sec, queued: true},
		{title: "a lone holder that has waited for longer", line: line{holdAge: ms, firstWait: 100 * ms}, left: 100 * ms},
		{title: "the first waiter with time for its writes", line: line{holdAge: ms, firstWait: 5 * ms}, left: 22 * ms, readTime: 2 * ms, queued: true},
		{title: "the first waiter without time for its writes", line: line{holdAge: ms, firstWait: 6 * ms}, left: 22 * ms, readTime: 2 * ms},
		{title: "the first waiter behind a holder that has not waited", line: line{holdAge: ms}, left: 10 * ms, readTime: 2 * ms, queued: true},
		{title: "a distant first waiter", line: line{holdAge: ms, firstWait: 60 * ms}, left: 90 * ms, readTime: 10 * ms, queued: true},
		{title: "a holder that has waited for longer", line: line{holdAge: ms, waiters: 1, firstWait: 100 * ms}, left: 100 * ms},
		{title: "a poller at the end of a fast queue", line: line{slots: 10, holdAge: 100 * ms, waiters: 50, firstWait: 500 * ms}, left: sec, age: sec, queued: true},
		{title: "a poller in the middle of a fast queue", line: line{holdAge: ms, waiters: 50, firstWait: 500 * ms}, left: sec, age: 250 * ms},
		{title: "a poller that would be the only waiter", line: line{holdAge: ms}, left: 100 * ms, age: ms},

		// The store has not recorded the times of the grants.
		{title: "15 waiters", line: line{waiters: 15}, left: sec, queued: true},
		{title: "16 waiters", line: line{waiters: 16}, left: sec},
		{title: "a lock's waiters in 4 processes", line: line{waiters: 30, processes: 4}, left: sec},
		{title: "a semaphore's waiters in 15 processes", line: line{slots: 10, waiters: 60, processes: 15}, left: sec, queued: true},
		{title: "a semaphore's waiters in 16 processes", line: line{slots: 10, waiters: 60, processes: 16}, left: sec},
		{title: "a holder whose clock is ahead", line: line{holdAge: -time.Minute, waiters: 16}, left: sec},
	} {
		t.Run(tt.title, func(t *testing.T) {
			c := tt.line.claim(1000)
			c.Patience = func() (left, readTime time.Duration) { return tt.left, tt.readTime }
			c.Age = tt.age
			c.Polls = tt.age > 0
			if queued := isQueued(t, tt.line.queue(), c); queued != tt.queued {
				t.Errorf("queued: %t", queued)
			}
			if !isQueued(t, tt.line.queue(), tt.line.claim(1000)) {
				t.Error("a claim without a limit was refused")
			}
		})
	}
}

func TestClaimThatPollsWithoutPatienceIsQueuedOnlyToKeepItsTurn(t *testing.T) {
	readers := line{}.queue()
	readers.Claims[0].Mode = Shared
	sealed := &Queue{Now: admissionTime}
	sealed.SetSeal(Seal{For: time.Hour})
	twoWaiters := line{holdAge: time.Second, waiters: 2, firstWait: time.Second}
	for title, tt := range map[string]struct {
		queue  *Queue
		age    time.Duration
		queued bool
	}{
		"behind a holder":      {queue: line{}.queue(), age: time.Second},
		"behind waiters":       {queue: twoWaiters.queue(), age: time.Millisecond},
		"between two waiters":  {queue: twoWaiters.queue(), age: 700 * time.Millisecond},
		"ahead of all waiters": {queue: twoWaiters.queue(), age: 1500 * time.Millisecond, queued: true},
		"behind readers":       {queue: readers, age: time.Second, queued: true},
		"behind a seal":        {queue: sealed, age: time.Second, queued: true},
	} {
		c := line{}.claim(1000)
		c.Polls = true
		c.Age = tt.age
		if queued := isQueued(t, tt.queue, c); queued != tt.queued {
			t.Errorf("%s: queued: %t", title, queued)
		}
	}
}
