// Package redismodel implements redisstore's Lua scripts, and the Redis commands they use, in Go.
// It is the server in verify/sim. The functions mirror the scripts; see the Lua source for the
// rationale. A differential test in redisstore checks that both behave identically.
//
// Permission errors and out-of-memory errors are not modeled.
package redismodel

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Server models one Redis server. The caller sets its clock, which may step.
type Server struct {
	Now int64 // server clock in microseconds

	// Subscribers implements PUBSUB NUMSUB. Publish implements PUBLISH, whose result includes
	// pattern subscribers.
	Subscribers func(channel string) int
	Publish     func(channel, message string) int

	keys map[string]*key
}

// key is a string, a hash, or a sorted set.
type key struct {
	text   string
	fields map[string]string
	places []Place
	end    int64 // expiry in milliseconds on the server clock, or 0 for none
}

// Place is a member of a queue.
type Place struct {
	ID     string
	Ticket uint64
}

func (s *Server) ms() int64 { return s.Now / 1000 }

// at returns the key, or nil if it is missing or expired.
func (s *Server) at(name string) *key {
	k := s.keys[name]
	if k != nil && k.end != 0 && s.ms() > k.end {
		delete(s.keys, name)
		return nil
	}
	return k
}

func (s *Server) make(name string) *key {
	k := s.at(name)
	if k == nil {
		if s.keys == nil {
			s.keys = make(map[string]*key)
		}
		k = &key{fields: make(map[string]string)}
		s.keys[name] = k
	}
	return k
}

// Get returns the value of a string key.
func (s *Server) Get(name string) (text string, exists bool) {
	if k := s.at(name); k != nil {
		return k.text, true
	}
	return "", false
}

// Set writes a string key that expires after px milliseconds, or never if px is 0.
func (s *Server) Set(name, text string, px int64) {
	k := s.make(name)
	if k.text, k.end = text, 0; px != 0 {
		k.end = s.ms() + px
	}
}

// Del deletes keys.
func (s *Server) Del(names ...string) {
	for _, name := range names {
		delete(s.keys, name)
	}
}

// TTL implements PTTL. It returns -2 for a missing key and -1 for a key without expiry.
func (s *Server) TTL(name string) int64 {
	switch k := s.at(name); {
	case k == nil:
		return -2
	case k.end == 0:
		return -1
	default:
		return k.end - s.ms()
	}
}

func (s *Server) expire(name string, ms int64) {
	if k := s.at(name); k != nil {
		k.end = s.ms() + ms
	}
}

// Hash returns the fields of a hash.
func (s *Server) Hash(name string) map[string]string {
	if k := s.at(name); k != nil {
		return k.fields
	}
	return nil
}

func (s *Server) hset(name, field, value string) { s.make(name).fields[field] = value }

func (s *Server) hdel(name, field string) {
	if k := s.at(name); k != nil {
		if delete(k.fields, field); len(k.fields) == 0 {
			s.Del(name)
		}
	}
}

// Places returns the members of a sorted set.
func (s *Server) Places(name string) []Place {
	if k := s.at(name); k != nil {
		return k.places
	}
	return nil
}

func (s *Server) zadd(name, id string, ticket uint64) {
	k := s.make(name)
	k.places = append(slices.DeleteFunc(k.places, func(p Place) bool { return p.ID == id }), Place{id, ticket})
	slices.SortFunc(k.places, func(a, b Place) int { return cmp.Or(cmp.Compare(a.Ticket, b.Ticket), strings.Compare(a.ID, b.ID)) })
}

func (s *Server) zrem(name, id string) {
	if k := s.at(name); k != nil {
		if k.places = slices.DeleteFunc(k.places, func(p Place) bool { return p.ID == id }); len(k.places) == 0 {
			s.Del(name)
		}
	}
}

// Clone returns a snapshot of the server, like an up-to-date replica or a dump file.
func (s *Server) Clone() *Server {
	c := *s
	c.keys = make(map[string]*key, len(s.keys))
	for name, k := range s.keys {
		c.keys[name] = &key{k.text, maps.Clone(k.fields), slices.Clone(k.places), k.end}
	}
	return &c
}

// Restore replaces all data with the snapshot c. A nil snapshot empties the server.
func (s *Server) Restore(c *Server) {
	if s.keys = nil; c != nil {
		s.keys = c.keys
	}
}

// SetNX acquires a lock the way other libraries do.
func (s *Server) SetNX(lock, value string, ttl int64) bool {
	_, taken := s.Get(lock)
	if !taken {
		s.Set(lock, value, ttl)
	}
	return !taken
}

// DelIf deletes the lock if it has the given value.
func (s *Server) DelIf(lock, value string) {
	if v, exists := s.Get(lock); exists && v == value {
		s.Del(lock)
	}
}

func digits[T int64 | uint64 | int](n T) string { return strconv.FormatInt(int64(n), 10) }

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func isNumber(texts ...string) bool {
	return !slices.ContainsFunc(texts, func(text string) bool { return text == "" || strings.Trim(text, "0123456789") != "" })
}
