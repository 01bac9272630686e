package etcdstore

import (
	"encoding/json"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/lease"
)

// record is the value of a claim's record key.
type record struct {
	Token     string           `json:"token"` // contains the ID, the ticket and the owner
	Mode      lease.Mode       `json:"mode,omitempty"`
	Slots     int              `json:"slots,omitempty"`
	Need      int              `json:"need,omitempty"`
	TTL       time.Duration    `json:"ttl"`
	OnSeal    lease.OnSeal     `json:"onseal,omitempty"`
	Room      int              `json:"room,omitempty"`
	Joined    int64            `json:"joined"`            // Unix microseconds, by the client's clock
	Granted   int64            `json:"granted,omitempty"` // likewise; 0 until the grant is recorded
	Lease     clientv3.LeaseID `json:"lease"`             // of the liveness key
	Term      uint64           `json:"term"`              // at most the Raft term in which Lease was granted
	Retention clientv3.LeaseID `json:"memory"`            // lease of this key
	Ending    bool             `json:"ending,omitempty"`  // Lease is gone, and Retention times the grace period
	Until     int64            `json:"until,omitempty"`   // the end of a reservation; see reservation.go
	Cluster   uint64           `json:"cluster,omitempty"` // the ID of the cluster that granted a reservation's lease
}

// A storedClaim is a record and the state of its keys.
type storedClaim struct {
	record
	token    lease.Token
	alive    bool  // the liveness key exists
	revision int64 // modification revision of the record key; 0 if it is missing
	seen     int64 // store revision at which the claim was read, if it was
}

func newStoredClaim(e lease.Entry, l claimLeases) storedClaim {
	c := storedClaim{token: e.Token(), record: record{
		Token: e.Token().String(), Mode: e.Mode, Slots: e.Slots, Need: e.Need, TTL: e.TTL, OnSeal: e.OnSeal,
		Room: e.Room, Joined: e.Joined.UnixMicro(),
	}}
	if e.Held() {
		c.Granted = e.Granted.UnixMicro()
	}
	c.attach(l)
	return c
}

func (c *storedClaim) attach(l claimLeases) {
	c.Lease, c.Term, c.Retention, c.Ending, c.alive = l.id, l.term, l.retention, false, true
	if c.token.Owner.Command == lease.ReservationCommand {
		c.Until, c.Cluster = time.Now().Add(c.TTL).UnixMicro(), l.cluster
	}
}

// entry returns the claim as a queue entry. It has no expiry time, because etcd decides that.
// Claims with tickets up to held were granted before the lock was sealed.
func (c *storedClaim) entry(now time.Time, held uint64) lease.Entry {
	e := lease.Entry{
		Claim:  lease.Claim{ID: c.token.ID, Mode: c.Mode, Slots: c.Slots, Need: c.Need, Owner: c.token.Owner, TTL: c.TTL, OnSeal: c.OnSeal},
		Ticket: c.token.Ticket, Room: c.Room, Joined: time.UnixMicro(c.Joined),
	}
	switch {
	case c.Granted != 0:
		e.Granted = time.UnixMicro(c.Granted)
	case e.Ticket <= held:
		e.Granted = now
	}
	return e
}

func (c *storedClaim) putRecord(k keyspace) clientv3.Op {
	r := c.record
	if c.isReservation() {
		r.Lease = 0
	}
	return clientv3.OpPut(k.claim(c.token), encode(r), clientv3.WithLease(c.Retention))
}

func (c *storedClaim) putAlive(k keyspace) clientv3.Op {
	return clientv3.OpPut(k.alive(c.token), c.Token, clientv3.WithLease(c.Lease))
}

// remove deletes both keys.
func (c *storedClaim) remove(k keyspace) clientv3.Op {
	return clientv3.OpDelete(k.claim(c.token), clientv3.WithPrefix())
}

// unchanged requires that the claim has been neither rewritten nor removed.
func (c *storedClaim) unchanged(k keyspace) clientv3.Cmp {
	if c.revision == 0 {
		return clientv3.Compare(clientv3.LeaseValue(k.alive(c.token)), "=", c.Lease)
	}
	return unchanged(k.claim(c.token), c.revision)
}

func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // records contain only numbers, strings and bytes
	}
	return string(b)
}
