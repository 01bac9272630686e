package redisstore

import (
	"context"
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/eviction"
	"github.com/redlatch/redlatch/internal/redisinfo"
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
	monitor   eviction.Monitor
	evictions *eviction.State
	master    masterState
}

// A masterState is the part of a survey that concerns failovers.
type masterState struct {
	redisinfo.Replication

	seenAt       lease.Instant // when this Replication.ID was first seen
	leftAt       lease.Instant // when a replica was last found to have left; 0 if none has
	mostReplicas int           // that this master or an earlier one has had

	surveyed bool          // a whole response has had this Replication.ID, so the fields below are set
	run      string        // the run ID; "" if it is unknown
	started  lease.Instant // when that run began; 0 if it is unknown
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

// readInfo returns the default sections of INFO. Before Redis 7, it takes only one section as an argument.
func readInfo(ctx context.Context, server protocol.Conn) (redisinfo.Fields, error) {
	text, err := server.Info(ctx).Result()
	return redisinfo.Parse(text), err
}

// read repeats the survey in a request of its own.
func (v *survey) read(ctx context.Context, server protocol.Conn) error {
	info, err := readInfo(ctx, server)
	_, err = v.record(info, err, true)
	return err
}

// recordRestart applies a whole response to INFO if the listed replicas belong to another run of the
// server. Waiting for them would delay a holder that must restore its lock.
func (v *survey) recordRestart(info redisinfo.Fields) {
	if m, _, _ := v.state(); len(m.Working()) > 0 && m.run != info.RunID() {
		_, _ = v.record(info, nil, true) // it fails only with an error
	}
}

// record applies a response to INFO, which has all sections if whole is set, and otherwise only that
// on replication. A server that denies INFO is taken to have neither replicas nor evictions.
func (v *survey) record(info redisinfo.Fields, err error, whole bool) (masterState, error) {
	now := elapsed.Now()
	if err != nil && !isDenial(err) {
		return masterState{}, err
	}
	var replication redisinfo.Replication
	if err == nil {
		replication = info.Replication()
	}
	v.mu.Lock()
	defer v.mu.Unlock()

	mostReplicas := max(v.master.mostReplicas, len(replication.Replicas))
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
	v.master.mostReplicas = mostReplicas
	switch {
	case err != nil:
		v.due, v.expires, v.evictions = now.Add(deniedFor), now.Add(deniedFor), nil
	case whole:
		v.master.surveyed = true
		v.master.run = info.RunID()
		if uptime, known := info.Uptime(); known {
			v.master.started = now.Add(-uptime)
		}
		v.due, v.expires = now.Add(surveyEvery), now.Add(surveyLife)
		v.evictions = v.monitor.Observe(info, now)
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
