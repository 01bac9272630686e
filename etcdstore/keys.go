package etcdstore

import (
	"cmp"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/lease"
)

// A keyspace is the common prefix of one lock's keys: Options.Prefix, the name, and a terminator
// that cannot occur in a name. The kind of the key follows.
type keyspace string

const (
	endOfName     = "\x00"
	defaultPrefix = "redlatch/"
)

// Kinds of keys. Their order matters: a lock is free if [claimKind, ticketKind) is empty.
const (
	noticeKind = "b" // + ID: who broke the claim, and why
	claimKind  = "c" // + ticket + ID: the claim's record
	aliveKind  = "h" // appended to a record key: the liveness key, whose value is the token
	sealKind   = "s"
	ticketKind = "t" // the last ticket
	leftKind   = "x" // + ID: the tombstone of a claim that left before it joined
)

// Keys returns the prefix of all keys of a lock, for `etcdctl get --prefix`.
func (o Options) Keys(name string) string { return cmp.Or(o.Prefix, defaultPrefix) + name + endOfName }

func (s *Store) keyspace(name string) keyspace { return keyspace(s.o.Keys(name)) }

func (k keyspace) name(prefix string) string {
	return strings.TrimSuffix(strings.TrimPrefix(string(k), prefix), endOfName)
}

func (k keyspace) from(ticket uint64) string  { return string(k) + claimKind + ticketText(ticket) }
func (k keyspace) claim(t lease.Token) string { return k.from(t.Ticket) + t.ID }
func (k keyspace) alive(t lease.Token) string { return k.claim(t) + aliveKind }
func (k keyspace) notice(id string) string    { return string(k) + noticeKind + id }
func (k keyspace) left(id string) string      { return string(k) + leftKind + id }
func (k keyspace) seal() string               { return string(k) + sealKind }
func (k keyspace) ticket() string             { return string(k) + ticketKind }

var (
	idLen     = len(lease.NewID())
	ticketLen = len(ticketText(0))
)

// parse returns the kind of a key and the claim ID in it, if any.
func (k keyspace) parse(key []byte) (kind, id string) {
	rest := strings.TrimPrefix(string(key), string(k))
	if rest == "" {
		return "", ""
	}
	kind, id = rest[:1], rest[1:]
	if kind != claimKind || len(id) < ticketLen+idLen {
		return kind, id
	}
	id = id[ticketLen:]
	if id[idLen:] == aliveKind {
		return aliveKind, id[:idLen]
	}
	return kind, id
}

// get reads the claims in the span, the seal, the last ticket and the tombstones.
func (k keyspace) get(at span) clientv3.Op {
	return clientv3.OpGet(k.from(at.ticket), clientv3.WithRange(clientv3.GetPrefixRangeEnd(string(k))))
}

func absent(key string) clientv3.Cmp { return clientv3.Compare(clientv3.CreateRevision(key), "=", 0) }
func exists(key string) clientv3.Cmp { return clientv3.Compare(clientv3.CreateRevision(key), "!=", 0) }

// unchanged requires the key's modification revision, which is 0 for a missing key.
func unchanged(key string, revision int64) clientv3.Cmp {
	return clientv3.Compare(clientv3.ModRevision(key), "=", revision)
}

// ticketText pads a ticket with zeros, so that byte order is numeric order.
func ticketText(ticket uint64) string {
	const pad = 1e16 // exceeds lease.MaxTicket
	return strconv.FormatUint(pad+min(ticket, lease.MaxTicket), 10)[1:]
}
