package zkstore

import (
	"errors"
	"maps"
	"sync"

	"github.com/go-zookeeper/zk"
)

const maxPeers = 10_000 // beyond this, dead sessions are dropped from a peerSet

// liveness records, by session ID, whether each session is alive.
type liveness map[string]bool

// dead reports whether the session is known to have ended.
func (l liveness) dead(id string) bool {
	alive, known := l[id]
	return known && !alive
}

// A peerSet caches the liveness of other sessions. Each live one is watched.
type peerSet struct {
	mu    sync.Mutex
	alive liveness
}

func (p *peerSet) get(id string) (alive, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	alive, known = p.alive[id]
	return alive, known
}

// set records a session's state and reports whether the session is new. A dead one stays dead.
func (p *peerSet) set(id string, alive bool) (added bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.alive == nil {
		p.alive = make(liveness)
	}
	if len(p.alive) > maxPeers {
		maps.DeleteFunc(p.alive, func(_ string, alive bool) bool { return !alive })
	}
	_, known := p.alive[id]
	p.alive[id] = alive && !p.alive.dead(id)
	return !known
}

func (p *peerSet) remove(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	delete(p.alive, id)
}

// checkPeers returns the liveness of the other sessions that have claims in n.
func (s *session) checkPeers(n *node) (liveness, error) {
	peers := make(liveness)
	for _, ids := range n.Bound {
		for _, id := range ids {
			if _, checked := peers[id]; checked || id == s.id {
				continue
			}
			alive, err := s.peerAlive(id)
			if err != nil {
				return nil, err
			}
			peers[id] = alive
		}
	}
	return peers, nil
}

func (s *session) peerAlive(id string) (bool, error) {
	if alive, known := s.peers.get(id); known {
		return alive, nil
	}
	// Unlike ExistsW, GetW leaves no watch behind if the node is missing.
	_, _, changed, err := s.conn.GetW(s.ephemeral(aliveDir, id))
	switch {
	case errors.Is(err, zk.ErrNoNode):
		s.peers.set(id, false)
		return false, nil
	case errors.Is(err, zk.ErrNoAuth): // it exists, but belongs to another user
		return true, nil
	case err != nil:
		return false, err
	}
	if s.peers.set(id, true) {
		go s.watchPeer(id, changed)
	}
	return true, nil
}

// watchPeer makes the waiters poll when another session ends.
func (s *session) watchPeer(id string, changed <-chan zk.Event) {
	select {
	case event := <-changed:
		if event.Type == zk.EventNodeDeleted {
			s.peers.set(id, false)
		} else {
			s.peers.remove(id)
		}
		s.store.pollAll()
	case <-s.ctx.Done():
	}
}
