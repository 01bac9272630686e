package redismodel

import (
	"slices"
	"strings"
)

// Name holds the keys that store the state of one lock.
type Name struct {
	s                                        *Server
	Lock, Queue, About, Last, Sealed, Shares string
}

// Name returns the keys that belong to a lock key.
func (s *Server) Name(lock string) Name {
	return Name{s, lock, lock + " queue", lock + " about", lock + " last", lock + " sealed", lock + " shares"}
}

// Stone returns the key of the claim's tombstone.
func (n Name) Stone(id string) string { return n.Lock + " left " + id }

// KeyWithoutTTL returns a key that never expires, or "" if there is none.
func (n Name) KeyWithoutTTL() string {
	for _, key := range []string{n.Lock, n.Queue, n.About, n.Last, n.Sealed, n.Shares} {
		if n.s.TTL(key) == -1 {
			return key
		}
	}
	return ""
}

// Taken reports whether the lock key exists.
func (n Name) Taken() bool { return n.s.at(n.Lock) != nil }

// Entry is the waiter metadata needed for a handoff.
type Entry struct {
	TTL, Room, Slots, Need            int64
	Mode, Joined, Head, Channel, Tail string
}

func parseEntry(text string) (e Entry, ok bool) {
	f := strings.SplitN(text, "\n", 9)
	if len(f) < 9 || !isNumber(f[1:6]...) {
		return Entry{}, false
	}
	return Entry{number(f[1]), number(f[2]), number(f[4]), number(f[5]), f[0], f[3], f[6], f[7], f[8]}, true
}

// Entry returns the metadata of a waiting claim.
func (n Name) Entry(id string) (Entry, bool) { return parseEntry(n.s.Hash(n.About)[id]) }

// Waiting returns the queue in order.
func (n Name) Waiting() []Place { return n.s.Places(n.Queue) }

// Rank returns the position of the claim in the queue, or -1.
func (n Name) Rank(id string) int {
	return slices.IndexFunc(n.Waiting(), func(p Place) bool { return p.ID == id })
}

// Share is one claim's part of a shared lock or semaphore.
type Share struct {
	Ends, Weight, Since int64
	Channel, Token      string
}

func parseShare(text string) (s Share, ok bool) {
	f := strings.SplitN(text, "\n", 5)
	if len(f) < 5 || !isNumber(f[:3]...) {
		return Share{}, false
	}
	return Share{number(f[0]), number(f[1]), number(f[2]), f[3], f[4]}, true
}

func (s Share) String() string {
	return strings.Join([]string{digits(s.Ends), digits(s.Weight), digits(s.Since), s.Channel, s.Token}, "\n")
}

// Ticket returns the ticket in the share's token.
func (s Share) Ticket() uint64 { return uint64(number(ticketOf(s.Token))) }

// group is the parsed lock value of a shared lock or semaphore.
type group struct {
	capacity, used, soonest int64
	token                   string
}

func parseGroup(value string) *group {
	f := strings.SplitN(strings.TrimPrefix(value, "*"), ".", 4)
	if !strings.HasPrefix(value, "*") || len(f) < 4 || f[3] == "" || !isNumber(f[:3]...) {
		return nil
	}
	return &group{number(f[0]), number(f[1]), number(f[2]), f[3]}
}

// Held returns the shares by claim ID, and the capacity.
func (n Name) Held() (shares map[string]Share, capacity int) {
	value, _ := n.s.Get(n.Lock)
	c := parseGroup(value)
	if c == nil {
		return nil, 0
	}
	shares = make(map[string]Share)
	for id, text := range n.s.Hash(n.Shares) {
		shares[id], _ = parseShare(text)
	}
	return shares, int(c.capacity)
}

// Holder returns the holder's claim ID and ticket. The ID is "" if the lock is free, "*" if it is
// shared, and the whole value if another library holds it.
func (n Name) Holder() (id string, ticket uint64) {
	const idLen = 22
	value, _ := n.s.Get(n.Lock)
	switch {
	case parseGroup(value) != nil:
		return "*", 0
	case len(value) <= idLen || value[idLen] != '.':
		return value, 0
	}
	return value[:idLen], uint64(number(ticketOf(value)))
}

// ticketOf returns the ticket in a token, or "0" if there is none.
func ticketOf(value string) string {
	f := strings.SplitN(value, ".", 4)
	if len(f) < 4 || !isNumber(f[1:3]...) {
		return "0"
	}
	return f[2]
}
