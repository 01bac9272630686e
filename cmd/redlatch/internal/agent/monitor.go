package agent

import (
	"context"
	"sync"
	"time"
)

const pollInterval = 250 * time.Millisecond

// monitor watches the client's process. The end of standard input is not enough, because a forked
// child can keep that open, and because a stopped client would have its locks renewed forever.
type monitor struct {
	client clientProcess
	holds  *holdTable
	active chan struct{} // signals a new hold; an idle agent does not poll

	mu        sync.Mutex
	stoppedAt time.Time
	continued chan struct{} // nil unless the client is stopped
}

func newMonitor(client clientProcess, holds *holdTable) *monitor {
	return &monitor{client: client, holds: holds, active: make(chan struct{}, 1)}
}

// run returns when the client exits or ctx ends.
func (m *monitor) run(ctx context.Context) {
	for {
		var poll <-chan time.Time
		active := m.active
		if m.holds.len() > 0 {
			poll, active = time.After(pollInterval), nil
		} else {
			m.observe(running)
		}
		select {
		case <-ctx.Done():
			return
		case <-m.client.exited():
			return
		case <-active:
		case <-poll:
			state := m.client.state()
			if state == zombie {
				return
			}
			if d := m.observe(state); d > 0 {
				m.holds.each(func(h *hold) { h.clientStopped(d) })
			}
		}
	}
}

// wake resumes polling.
func (m *monitor) wake() {
	select {
	case m.active <- struct{}{}:
	default:
	}
}

// observe records the client's state and returns how long it has been stopped. That is 0 at the
// first observation, so a brief stop has no effect.
func (m *monitor) observe(state processState) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch wasStopped := m.continued != nil; {
	case state == stopped && wasStopped:
		return time.Since(m.stoppedAt)
	case state == stopped:
		m.stoppedAt, m.continued = time.Now(), make(chan struct{})
	case wasStopped:
		close(m.continued)
		m.continued = nil
	}
	return 0
}

// waitUntilRunning blocks while the client is stopped, or until ctx ends.
func (m *monitor) waitUntilRunning(ctx context.Context) {
	m.mu.Lock()
	continued := m.continued
	m.mu.Unlock()
	if continued == nil {
		return
	}
	select {
	case <-continued:
	case <-ctx.Done():
	}
}
