//go:build unix && proof

package ledgers

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// pace is how long a client waits between its steps, and before a retry.
const pace = time.Second

// A load is the clients of the web applications, during one round.
type load struct {
	*round

	ctx       context.Context
	cancel    func() // abandons the requests in progress, and waits for the clients
	finishing atomic.Bool
	running   atomic.Int32
	confirmed []*atomic.Int64 // the number of each client's successful steps
}

// A step is the nth action of a client. It reports whether the application confirmed it.
type step func(n int) (confirmed bool)

func (r *round) startLoad() *load {
	ctx, cancel := context.WithCancel(r.t.Context())
	var clients sync.WaitGroup
	l := &load{round: r, ctx: ctx, cancel: func() { cancel(); clients.Wait() }}
	for _, s := range []step{l.debitTwice, l.doubleClick, l.queueTwice, l.sender(webhook), l.sender(alert)} {
		confirmed := new(atomic.Int64)
		l.confirmed = append(l.confirmed, confirmed)
		l.running.Add(1)
		clients.Go(func() {
			defer l.running.Add(-1)
			l.repeat(s, confirmed)
		})
	}
	return l
}

// repeat takes steps until the load finishes. The last one is a success, so that it ends any gap.
func (l *load) repeat(s step, confirmed *atomic.Int64) {
	var lastSuccess time.Time
	for n := 0; l.ctx.Err() == nil; n++ {
		if s(n) {
			if confirmed.Add(1) > 1 {
				l.mu.Lock()
				l.evidence.longestGap = max(l.evidence.longestGap, time.Since(lastSuccess))
				l.mu.Unlock()
			}
			lastSuccess = time.Now()
			if l.finishing.Load() {
				return
			}
		}
		time.Sleep(pace)
	}
}

// awaitSteps waits until each client has completed that many more steps.
func (l *load) awaitSteps(steps int64) {
	var goals []int64
	for _, confirmed := range l.confirmed {
		goals = append(goals, confirmed.Load()+steps)
	}
	for i, confirmed := range l.confirmed {
		await(l.t, fmt.Sprint("the service of client ", i), func() bool { return confirmed.Load() >= goals[i] })
	}
}

func (l *load) finish() {
	l.finishing.Store(true)
	await(l.t, "the last requests", func() bool { return l.running.Load() == 0 })
}

func (l *load) key(n int) string { return fmt.Sprint(l.prefix, n) }

// debitTwice sends two different debits at once. Over four steps, the views meet in every pairing.
func (l *load) debitTwice(n int) bool {
	views := [2]string{"sync", "async"}
	pairing := [2]string{views[n%2], views[n/2%2]}
	return onBothHosts(func(host int) bool {
		w := work{kind: debit, key: l.key(2*n + host)}
		return l.post(fastAPI, host, fmt.Sprintf("/wallets/%s/%s?key=%s", l.wallet(), pairing[host], w.key), w)
	})
}

func (l *load) doubleClick(n int) bool {
	return l.postTwice(django, work{kind: shipment, key: l.key(n)})
}

// queueTwice queues a task twice with one ID, as a broker's redelivery does.
func (l *load) queueTwice(n int) bool {
	return l.postTwice(fastAPI, work{kind: task, key: l.key(n)})
}

// sender delivers each event in duplicate, until either delivery is acknowledged. With the next
// event, it delivers the acknowledged one once more.
func (l *load) sender(k kind) step {
	next := 0
	return func(int) bool {
		if !l.postTwice(fastAPI, work{kind: k, key: l.key(next)}) {
			return false
		}
		if next > 0 {
			l.postWork(fastAPI, next%2, work{kind: k, key: l.key(next - 1)})
		}
		next++
		return true
	}
}

// onBothHosts makes two requests at once, and reports whether either succeeded.
func onBothHosts(request func(host int) bool) bool {
	other := make(chan bool)
	go func() { other <- request(1) }()
	succeeded := request(0)
	return <-other || succeeded
}

func (l *load) postTwice(s *service, w work) bool {
	return onBothHosts(func(host int) bool { return l.postWork(s, host, w) })
}

func (l *load) postWork(s *service, host int, w work) bool {
	return l.post(s, host, fmt.Sprintf("/%ss/%s", w.kind, w.key), w)
}

// post reports whether the application confirmed the work, which must then be done once.
func (l *load) post(s *service, host int, path string, w work) bool {
	request, err := http.NewRequestWithContext(l.ctx, http.MethodPost, "http://localhost"+path, nil)
	if err != nil {
		l.t.Error(err)
		return false
	}
	response, err := l.hosts[s][host].Load().client.Do(request)
	if err != nil {
		if !l.event.closesConnections {
			l.countRefusal()
		}
		return false
	}
	response.Body.Close()
	if response.StatusCode == http.StatusOK {
		l.promise(w)
		return true
	}
	if response.StatusCode != http.StatusConflict { // the webhook's duplicate is still in progress
		l.countRefusal()
	}
	return false
}

// countRefusal counts a failed request, unless the event makes the store unhealthy.
func (l *load) countRefusal() {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.event.keepsStore {
		l.evidence.refusals++
	}
}
