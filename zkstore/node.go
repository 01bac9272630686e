package zkstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// A node is the stored state of one name. Its data is a header with the format version and the
// time of the last update, followed by JSON:
//
//	redlatch-queue 1 1764551336123456
//	{"name":"orders/42","last":…,"claims":[{"token":"k3Jw…x9.1.…","bound":["Zb…"],…}],"marker":"Qf…"}
type node struct {
	*record.Record
	path   string
	stat   *zk.Stat // nil if the node does not exist
	body   []byte   // the JSON as it was read
	marker string   // see marker.go; a stored node can lack it
}

const (
	magic         = "redlatch-queue"
	formatVersion = 1
)

// nodeJSON is the body of a node. A stored node can lack Marker and NewSeal.
type nodeJSON struct {
	Name string `json:"name"`
	record.Text
	Marker string `json:"marker,omitempty"`

	// NewSeal means that the last update set the seal, which therefore counts from the node's
	// modification time. A holder can renew until a break commits, however long that takes.
	NewSeal bool `json:"newseal,omitempty"`
}

// A snapshot is a node as a server returns it.
type snapshot struct {
	data []byte
	stat *zk.Stat
}

// read returns the node at path as the connected server has it. If name is not empty, the node
// must belong to that name. A missing node is returned as an empty queue.
func (s *session) read(path, name string) (*node, error) {
	data, stat, err := s.conn.Get(path)
	if errors.Is(err, zk.ErrNoNode) {
		return &node{Record: record.New(name, 0), path: path}, nil
	}
	if err != nil {
		return nil, err
	}
	n, err := snapshot{data, stat}.decode(path, name)
	if err != nil {
		return nil, &driver.Fault{Kind: driver.Misplaced, Err: fmt.Errorf("node %s: %w", path, err)}
	}
	return n, nil
}

func (s snapshot) decode(path, name string) (*node, error) {
	header, body, _ := bytes.Cut(s.data, []byte("\n"))
	updated, err := parseHeader(string(header))
	if err != nil {
		return nil, err
	}
	var j nodeJSON
	if err := json.Unmarshal(body, &j); err != nil {
		return nil, fmt.Errorf("%w: %w", record.ErrBroken, err)
	}
	if name != "" && j.Name != name {
		return nil, fmt.Errorf("it belongs to the name %q", j.Name)
	}
	if j.Marker != "" && !record.ValidStore(j.Marker) {
		return nil, fmt.Errorf("%w: invalid marker %q", record.ErrBroken, j.Marker)
	}
	r, err := j.Record(j.Name, updated)
	if err != nil {
		return nil, err
	}
	if committed := time.UnixMilli(s.stat.Mtime); committed.After(updated) || record.SteppedBack(updated, committed) {
		seal := r.Queue.Seal()
		r.Queue.Now = committed
		if j.NewSeal {
			r.Queue.SetSeal(seal)
		}
	}
	return &node{Record: r, path: path, stat: s.stat, body: body, marker: j.Marker}, nil
}

func parseHeader(header string) (updated time.Time, err error) {
	fields := strings.Split(header, " ")
	if len(fields) < 2 || fields[0] != magic {
		return time.Time{}, errors.New("not a redlatch lock: use another root, or delete the node")
	}
	if version, err := strconv.Atoi(fields[1]); err != nil || version > formatVersion {
		return time.Time{}, fmt.Errorf("%w (format %s; this release reads up to %d)", lease.ErrNewer, fields[1], formatVersion)
	}
	const headerFields = 3 // the magic, the format version and the time
	if len(fields) != headerFields {
		return time.Time{}, record.ErrBroken
	}
	micros, err := strconv.ParseInt(fields[2], 10, 64)
	if err != nil {
		return time.Time{}, record.ErrBroken
	}
	return time.UnixMicro(micros), nil
}

// encode returns the node's body. Expiry times are left out, so a renewal does not change it.
func (n *node) encode(newSeal bool) []byte {
	j := nodeJSON{Name: n.Name, Text: n.Text(), Marker: n.marker, NewSeal: newSeal}
	for i := range j.Claims {
		j.Claims[i].Expires = j.Claims[i].Joined
	}
	body, _ := json.Marshal(j) // strings, bytes and integers always encode
	return body
}

func (n *node) withHeader(body []byte) []byte {
	return fmt.Appendf(nil, "%s %d %d\n%s", magic, formatVersion, n.Queue.Now.UnixMicro(), body)
}

func (n *node) boundTo(claim, session string) bool { return slices.Contains(n.Bound[claim], session) }

// instantFor returns the local time at which to settle n, which has just been read. A seal ends only
// by a sample of the servers' clock that is newer than the seal, because the clock may have been set
// back since an older one. If the update may add a seal, the two are merged and count from the commit,
// so the time that remains needs such a sample too.
func (s *session) instantFor(n *node, maySeal bool) (lease.Instant, error) {
	now := elapsed.Now()
	if seal := n.Queue.Seal(); seal.Closed() && (maySeal || s.clock.at(now).Sub(n.Queue.Now) >= seal.For) {
		_, err := s.confirm(now)
		return elapsed.Now(), err
	}
	return now, nil
}

// settle advances the queue to now, removing what has expired and granting what fits. remaining
// has the time left on the claims of session self. Any other claim lasts as long as one of its
// sessions, and is treated as if it had just been renewed.
func (n *node) settle(now time.Time, peers liveness, self string, remaining map[string]time.Duration) {
	now = now.Truncate(time.Microsecond)
	if record.SteppedBack(n.Queue.Now, now) {
		n.Queue.Now = now
	} else if now.Before(n.Queue.Now) {
		now = n.Queue.Now
	}
	for i := range n.Queue.Claims {
		e := &n.Queue.Claims[i]
		e.Expires = now.Add(e.TTL)
		left, ok := remaining[e.ID]
		if !ok || !n.boundTo(e.ID, self) {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(n.Bound[e.ID]), func(id string) bool { return id == self || peers.dead(id) })
		if len(others) == 0 {
			e.Expires = now.Add(left)
		} else if left <= 0 {
			n.Bound[e.ID] = others // another session has resumed the claim
		}
	}
	n.Settle(peers.dead, now)
}
