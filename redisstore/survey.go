package redisstore

import (
	"context"
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/eviction"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

const (
	// surveyEvery is the age at which one write repeats the survey. The others do not wait for its result
	// until that age is surveyLife.
	surveyEvery = time.Second
	surveyLife  = 1500 * time.Millisecond

	// deniedFor is how long a denied INFO or WAIT is not repeated. The server logs each denial.
	deniedFor = time.Minute
)

// A survey is what INFO last reported about one master. INFO follows a write in its pipeline, so it needs
// no round trip, and an idle Store sends nothing.
type survey struct {
	mu        sync.Mutex
	due       lease.Instant // when a write should repeat the survey
	expires   lease.Instant // when every write must; 0 before the first result
	evictions *eviction.State
	master    masterState
}

// A masterState is the part of a survey that concerns failovers.
type masterState struct {
	protocol.Replication

	run     string        // the run_id; "" if it is unknown for this Replication.ID
	started lease.Instant // when that run began
	seenAt  lease.Instant // when this Replication.ID was first seen
	leftAt  lease.Instant // when a replica was last found to have left; 0 if none has
}

// takeTurn reports whether the caller must repeat the survey.
func (v *survey) takeTurn(now lease.Instant) bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	if now < v.due && now < v.expires {
		return false
	}
	v.due = v.expires
	return true
}

// state returns the latest results, and when they expire.
func (v *survey) state() (master masterState, evictions *eviction.State, expires lease.Instant) {
	v.mu.Lock()
	defer v.mu.Unlock()

	return v.master, v.evictions, v.expires
}

// read repeats the survey in a request of its own.
func (v *survey) read(ctx context.Context, server protocol.Conn) error {
	info, err := server.Info(ctx).Result() // before Redis 7, INFO takes only one section
	_, err = v.record(info, err, true)
	return err
}

// recordRestart applies a whole response to INFO if the listed replicas belong to another run of the
// server. Waiting for them would delay a holder that must restore its lock.
func (v *survey) recordRestart(info string) {
	if m, _, _ := v.state(); len(m.Working()) > 0 && m.run != parseNode(info).ID {
		_, _ = v.record(info, nil, true) // it fails only with an error
	}
}

// record applies a response to INFO, which has all sections if whole is set, and otherwise only that
// on replication. A server that denies INFO is taken to have neither replicas nor evictions.
func (v *survey) record(info string, err error, whole bool) (masterState, error) {
	now := elapsed.Now()
	if err != nil && !isDenial(err) {
		return masterState{}, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()

	replication := protocol.ParseReplication(info)
	isReplaced := replication.ID != "" && replication.ID == v.master.FormerID
	switch {
	case isReplaced: // a connection to the former master has survived the promotion of its replica
		v.master, v.expires = masterState{seenAt: now, leftAt: now}, now
	case replication.ID != v.master.ID:
		v.master, v.expires = masterState{seenAt: now}, now
	case replication.Online() < v.master.Online():
		v.master.leftAt = now
	}
	v.master.Replication = replication
	switch {
	case err != nil:
		v.due, v.expires, v.evictions = now.Add(deniedFor), now.Add(deniedFor), nil
	case whole:
		node := parseNode(info)
		v.master.run, v.master.started = node.ID, now.Add(-node.Uptime)
		v.due, v.expires = now.Add(surveyEvery), now.Add(surveyLife)
		v.evictions = eviction.Evicting(info, func(name string) string { return infoField(info, name) })
	}
	return v.master, nil
}

// isDenial reports whether the server or a proxy rejects a command, although it serves others.
func isDenial(err error) bool {
	switch protocol.ServerCode(err) {
	case "", "NOAUTH", "WRONGPASS", "DENIED":
		return false
	}
	return !isOutage(err)
}
