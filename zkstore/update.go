package zkstore

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// An update is one attempt to apply a batch of requests to a node.
type update struct {
	*node
	sess   *session
	now    lease.Instant // the local time that corresponds to Queue.Now
	cached bool          // the node came from the cache, and may be out of date
	peers  liveness
	before record.Marks

	// Set by the requests.
	applied  []*request
	after    lease.Instant            // see request.after
	reported map[string]time.Duration // TTLs of the claims that a response reports as held or waiting
	broken   []brokenHold
	newSeal  bool
	reserved int // see reserve
}

// execute applies the batch to the node and sets each request's result. The results are valid only
// if it returns nil.
func (w *worker) execute(sess *session, batch []*request) error {
	useCache := slices.ContainsFunc(batch, func(r *request) bool { return r.writes })
	maySeal := slices.ContainsFunc(batch, func(r *request) bool { return r.seals })
	after, evict := max(w.failedAt, elapsed.Now().Add(-maxClockAge)), 0
	for {
		confirmed, err := sess.confirm(after)
		if err != nil {
			return err
		}
		u, err := w.begin(sess, useCache, maySeal)
		if err != nil {
			return err
		}
		canEvict := u.evictWaiters(evict)
		u.settle(sess.clock.at(u.now), u.peers, sess.id, w.store.remaining(w.name, u.now))
		u.apply(batch)

		body := u.encode(u.newSeal)
		neverUsed := u.stat == nil && u.Queue.Idle() && u.Queue.Last == 0
		unchanged := bytes.Equal(body, u.body) || neverUsed
		if unchanged || u.stat == nil || u.marker == "" {
			u.setSent(false) // this attempt does not commit
		}
		switch {
		case unchanged && (u.cached || confirmed.sent <= u.after):
			after = max(after, u.after) // without a write, the node must be read after a heartbeat
		case unchanged:
			w.finish(u, confirmed)
			return nil
		case u.stat == nil:
			w.marker, useCache = "", true
			err = sess.create(w.path, w.name)
		case u.marker == "":
			err = w.findMarker(sess)
		default:
			switch err := w.commit(u, body); {
			case u.cached && (errors.Is(err, errConflict) || errors.Is(err, errNodeFull)): // read the node
			case errors.Is(err, errNodeFull) && canEvict && len(u.News(u.before)) > 0:
				evict = max(16, 2*evict)
			default:
				return err
			}
		}
		if err != nil {
			return err
		}
	}
}

// begin loads the node and checks its sessions.
func (w *worker) begin(sess *session, useCache, maySeal bool) (*update, error) {
	u := &update{sess: sess, reported: make(map[string]time.Duration)}
	var err error
	if last, ok := sess.cache.take(w.path); ok && useCache {
		u.cached = true
		u.node, err = last.decode(w.path, w.name)
	} else {
		u.node, err = sess.read(w.path, w.name)
	}
	if err != nil {
		return nil, err
	}
	if w.marker != "" {
		u.marker = w.marker
	}
	u.peers, err = sess.checkPeers(u.node)
	if err != nil {
		return nil, err
	}
	u.now, err = sess.instantFor(u.node, maySeal)
	if err != nil {
		return nil, err
	}
	u.before = u.Marks()
	return u, nil
}

func (u *update) apply(batch []*request) {
	for _, r := range batch {
		// Set sent before the check below, so that a caller that times out later sees it.
		r.sent.Store(r.ctx.Err() == nil)
		if err := r.ctx.Err(); err != nil {
			r.standing, r.err = lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: err}
			continue
		}
		r.standing, r.err = r.apply(u)
		u.applied, u.after = append(u.applied, r), max(u.after, r.after)
	}
}

// findMarker finds a marker for the following attempts, when the node's data names none that exists.
func (w *worker) findMarker(sess *session) error {
	w.marker = ""
	markers, err := sess.markers(w.path)
	if err == nil {
		w.marker = markers[0]
	}
	return err
}

// The positions of the operations in an update's transaction.
const (
	opCheckAlive = iota
	opSetNode
	opCheckMarker
	opFirstNotification
)

// commit writes the node and the notifications in one transaction.
func (w *worker) commit(u *update, body []byte) error {
	sess, data := u.sess, u.withHeader(body)
	ops := []any{
		opCheckAlive:  sess.checkAlive(),
		opSetNode:     &zk.SetDataRequest{Path: u.path, Data: data, Version: u.stat.Version},
		opCheckMarker: &zk.CheckVersionRequest{Path: markerPath(u.path, u.marker), Version: -1},
	}
	var notified []string
	size := len(data)
	for id, m := range u.notifications(u.News(u.before)) {
		ops = append(ops, &zk.SetDataRequest{Path: sess.ephemeral(wakeDir, id), Data: m, Version: -1})
		notified = append(notified, id)
		size += notificationOverhead + len(sess.o.Root) + len(m)
	}
	if len(body) > maxBody || size > maxRequest {
		u.setSent(false)
		return errNodeFull
	}
	if err := w.track(u); err != nil {
		return err
	}

	sent := elapsed.Now()
	responses, err := sess.conn.Multi(ops...)
	if err != nil {
		failed := slices.IndexFunc(responses, func(r zk.MultiResponse) bool { return r.Error != nil })
		u.setSent(failed < 0)
		return w.commitError(sess, err, failed, notified)
	}
	stat := responses[opSetNode].Stat
	if len(u.Queue.Claims) <= 1 || len(u.peers) == 0 {
		sess.cache.put(u.path, snapshot{data, stat})
	}
	w.marker = ""
	w.finish(u, sess.acknowledged(sent, stat))
	return nil
}

func (u *update) setSent(sent bool) {
	for _, r := range u.applied {
		r.sent.Store(sent)
	}
}

// commitError handles a transaction whose operation at index failed was rejected; failed is
// negative if the outcome is unknown. It returns errConflict if the update can be retried.
func (w *worker) commitError(sess *session, err error, failed int, notified []string) error {
	nodeChanged := errors.Is(err, zk.ErrNoNode) || errors.Is(err, zk.ErrBadVersion)
	switch {
	case failed < 0 || !nodeChanged:
		return err
	case failed == opCheckAlive:
		sess.end()
		return errSessionEnded
	case failed == opCheckMarker:
		return cmp.Or(w.findMarker(sess), errConflict)
	case failed >= opFirstNotification:
		sess.peers.set(notified[failed-opFirstNotification], false)
	}
	return errConflict
}

// finish dates the results from p and wakes the local waiters whose claims have changed.
func (w *worker) finish(u *update, p proof) {
	// A lease cannot start after the moment from which the Store counts its expiry.
	p.sent = min(p.sent, u.now)
	for _, r := range u.applied {
		if r.err == nil {
			r.standing = p.date(r.standing)
		}
	}
	w.reconcile(u)
	w.store.waiters.Compare(w.name, &u.Queue)
	for _, b := range u.broken {
		w.store.Tell(driver.Notice{Name: w.name, ID: b.id, Seal: b.seal})
	}
}
