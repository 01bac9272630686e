package zkstore

import (
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/internal/elapsed"
)

const (
	// defaultRetention is how long a node is kept after its last update. Once it is deleted, the
	// next fence comes from the leader's clock, so the servers' clocks must differ by less than this.
	// It is also the shortest pause between sweeps.
	defaultRetention = time.Minute

	pausePerName = 3 * time.Millisecond // each name in use delays the next sweep, to limit its cost
	maxPause     = 10 * time.Minute

	closeGrace = time.Second // how long Close lets a sweep continue

)

// sweepState is shared by all sessions, so that one sweeps at a time and short-lived processes
// continue each other's work. It is stored as the data of aliveDir.
type sweepState struct {
	Cursor string `json:"cursor,omitempty"` // the last node visited by an unfinished sweep
	InUse  int    `json:"inuse,omitempty"`  // names found in use so far

	// Owner is the session that saved Cursor. Once it ends, another may continue without a pause.
	// It is empty until a session completes a page, so that servers too slow for any progress do
	// not delay every Close.
	Owner string `json:"owner,omitempty"`
}

// A sweeper deletes the nodes of unused names. It first runs when the session registers, because
// many processes live for less than a second.
type sweeper struct {
	sess     *session
	started  atomic.Bool
	stopping chan struct{} // closed to prevent further sweeps
	done     chan struct{}
}

func newSweeper(sess *session) *sweeper {
	return &sweeper{sess: sess, stopping: make(chan struct{}), done: make(chan struct{})}
}

func (s *sweeper) start() {
	s.started.Store(true)
	go func() {
		defer close(s.done)
		for {
			_ = s.sweep() // the next sweep retries
			select {
			case <-time.After(s.sess.store.retention / 2):
			case <-s.stopping:
				return
			case <-s.sess.ctx.Done():
				return
			}
		}
	}()
}

// stop waits a limited time for the current sweep.
func (s *sweeper) stop() {
	close(s.stopping)
	if !s.started.Load() {
		return
	}
	select {
	case <-s.done:
	case <-time.After(closeGrace):
	}
}

// sweep visits the nodes if a sweep is due and no other session takes it first.
func (s *sweeper) sweep() error {
	state, version, due, err := s.loadState()
	if err != nil || !due {
		return err
	}
	save := func() error {
		data, _ := json.Marshal(state) // strings and integers always encode
		_, err := s.sess.conn.Set(s.sess.o.Root+aliveDir, data, version)
		version++
		return err
	}
	state.Owner = ""
	if state.Cursor == "" {
		state.InUse = 0
	}
	if err := save(); err != nil {
		return err
	}
	children, err := s.sess.list()
	if err != nil {
		return err
	}
	children = slices.DeleteFunc(children, func(child string) bool { return child <= state.Cursor })
	for page := range slices.Chunk(children, pageSize) {
		if _, err := s.sess.confirm(elapsed.Now().Add(-maxClockAge)); err != nil {
			return err
		}
		state.InUse += s.sweepPage(page)
		state.Cursor, state.Owner = page[len(page)-1], s.sess.id
		if err := save(); err != nil {
			return err
		}
	}
	state.Cursor, state.Owner = "", ""
	return save()
}

func (s *sweeper) loadState() (state sweepState, version int32, due bool, err error) {
	data, stat, err := s.sess.conn.Get(s.sess.o.Root + aliveDir)
	if err != nil {
		return state, 0, false, err
	}
	_ = json.Unmarshal(data, &state) // empty before the first sweep
	// Any sample of the clock is good enough for scheduling.
	if _, err := s.sess.confirm(0); err != nil {
		return state, 0, false, err
	}
	pause := max(s.sess.store.retention, min(time.Duration(state.InUse)*pausePerName, maxPause))
	age := s.sess.clock.at(elapsed.Now()).Sub(time.UnixMilli(stat.Mtime))
	due = age.Abs() >= pause
	if due || state.Owner == "" {
		return state, stat.Version, due, nil
	}
	alive, _, err := s.sess.conn.Exists(s.sess.ephemeral(aliveDir, state.Owner))
	return state, stat.Version, !alive, err
}

// sweepPage deletes the unused nodes among children, and returns how many are in use. It skips
// nodes that it cannot read or delete.
func (s *sweeper) sweepPage(children []string) int {
	var inUse atomic.Int64
	forEach(children, func(_ int, child string) {
		n, unused := s.check(s.sess.o.Root + namesDir + "/" + child)
		if unused {
			s.remove(n)
		} else if n != nil && n.Queue.Used() {
			inUse.Add(1)
		}
	})
	return int(inUse.Load())
}

// check reads a node and reports whether it can be deleted: it is free, and both its last update
// and its last fence are older than the retention time. The node is nil if it cannot be read.
func (s *sweeper) check(path string) (n *node, unused bool) {
	n, err := s.sess.read(path, "")
	if err != nil || n.stat == nil {
		return nil, false
	}
	peers, err := s.sess.checkPeers(n)
	if err != nil {
		return nil, false
	}
	instant, err := s.sess.instantFor(n, false)
	if err != nil {
		return nil, false
	}
	updated, now := n.Queue.Now, s.sess.clock.at(instant)
	n.settle(now, peers, s.sess.id, nil)
	cutoff := now.Add(-s.sess.store.retention)
	return n, n.Queue.Idle() && updated.Before(cutoff) && n.Queue.Last < uint64(cutoff.UnixMicro())
}

// remove deletes n and its markers, unless it has been changed or recreated since it was read.
func (s *sweeper) remove(n *node) {
	markers := []string{n.marker}
	if n.marker == "" || n.stat.NumChildren != 1 {
		var err error
		markers, err = s.sess.markers(n.path)
		if err != nil {
			return
		}
		var unused bool
		n, unused = s.check(n.path)
		if !unused {
			return
		}
	}
	var ops []any
	for _, marker := range markers {
		ops = append(ops, &zk.DeleteRequest{Path: markerPath(n.path, marker), Version: -1})
	}
	_, _ = s.sess.conn.Multi(append(ops, &zk.DeleteRequest{Path: n.path, Version: n.stat.Version})...)
}
