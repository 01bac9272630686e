package redisinfo

import (
	"net"
	"strconv"
	"time"
)

// ProbeTimeout is the timeout of a WAIT that finds out whether a master with hidden replicas has one.
const ProbeTimeout = 200 * time.Millisecond

// Replication is the section of INFO with that name.
type Replication struct {
	ID        string // of the data's history; it changes in a failover or restart
	FormerID  string // the ID before the last promotion
	IsReplica bool
	Replicas  []Replica

	// Hidden means that INFO does not show whether a replica works. Only WAIT can tell.
	Hidden bool
}

// A Replica is a server that is connected to the master.
type Replica struct {
	Addr    string
	Online  bool // the master has sent its first copy
	Working bool // it has also loaded that copy and acknowledged the stream
}

// Replication returns that section. It skips backups (redis-cli --rdb), which have port=0, and the
// second connection over which Valkey sends a first copy.
func (f Fields) Replication() Replication {
	r := Replication{ID: f["master_replid"], FormerID: f["master_replid2"], IsReplica: f["role"] == "slave" || f["role"] == "replica"}
	showsProgress := false
	for i := 0; ; i++ {
		name := "slave" + strconv.Itoa(i)
		if f[name] == "" {
			break
		}
		state, offset, port := f.Part(name, "state"), f.Part(name, "offset"), f.Part(name, "port")
		if state != "" && offset != "" { // Dragonfly omits the offset, and Kvrocks the state
			showsProgress = true
		}
		if port == "0" || f.Part(name, "type") == "rdb-channel" {
			continue
		}
		replica := Replica{Addr: net.JoinHostPort(f.Part(name, "ip"), port), Online: state == "online"}
		replica.Working = replica.Online && offset != "" && offset != "0"
		r.Replicas = append(r.Replicas, replica)
	}

	connected, counted := f.Number("connected_slaves")
	switch {
	case r.IsReplica, len(r.Working()) > 0:
	case !counted: // Azure Cache for Redis, Upstash
		r.Hidden = true
	case connected > 0:
		listsPlaceholder := r.ID == "" // Redis Cloud, Azure Managed Redis, ElastiCache Serverless
		r.Hidden = listsPlaceholder || !showsProgress
	}
	return r
}

// Working returns the replicas that can acknowledge a write.
func (r Replication) Working() (working []Replica) {
	for _, replica := range r.Replicas {
		if replica.Working {
			working = append(working, replica)
		}
	}
	return working
}

// Online counts the replicas to which the master has sent a first copy.
func (r Replication) Online() (n int) {
	for _, replica := range r.Replicas {
		if replica.Online {
			n++
		}
	}
	return n
}
