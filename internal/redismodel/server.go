// Package redismodel is a Redis server as far as redisstore's scripts see one, and those scripts as Go functions: what verify/sim plays in
// the place of a server. The functions follow the Lua text and say nothing about why; that stands there. The test of redisstore plays both
// side by side and finds any difference.
//
// It leaves out what the scripts answer to a user who lacks a right, and to a full memory.
package redismodel

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Server is one server. The clock is set from outside, and may step.
type Server struct {
	Now int64 // its clock, in microseconds

	// Subscribers is PUBSUB NUMSUB. Publish is PUBLISH: it counts pattern subscribers too.
	Subscribers func(channel string) int
	Publish     func(channel, message string) int

	keys map[string]*key
}

// key is a string, a hash, or a sorted set.
type key struct {
	text   string
	fields map[string]string
	places []Place
	end    int64 // in milliseconds of the server's clock; 0: none
}

// Place is a member of a queue.
type Place struct {
	ID     string
	Ticket uint64
}

func (s *Server) ms() int64 { return s.Now / 1000 }

// at returns what is there. What has expired is not.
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

// Get returns a string key. Set writes one, which lives for px milliseconds; 0: without an end.
func (s *Server) Get(name string) (text string, there bool) {
	if k := s.at(name); k != nil {
		return k.text, true
	}
	return "", false
}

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

// TTL is PTTL: -2 where the key is not there, -1 where it has no end.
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

// Clone is a server that has the same: a replica that is up to date, a file on a disk. Restore makes that all that the server has; nil is
// nothing.
func (s *Server) Clone() *Server {
	c := *s
	c.keys = make(map[string]*key, len(s.keys))
	for name, k := range s.keys {
		c.keys[name] = &key{k.text, maps.Clone(k.fields), slices.Clone(k.places), k.end}
	}
	return &c
}

func (s *Server) Restore(c *Server) {
	if s.keys = nil; c != nil {
		s.keys = c.keys
	}
}

// SetNX is what another library locks with, and DelIf what it releases with.
func (s *Server) SetNX(lock, value string, ttl int64) bool {
	_, taken := s.Get(lock)
	if !taken {
		s.Set(lock, value, ttl)
	}
	return !taken
}

func (s *Server) DelIf(lock, value string) {
	if v, there := s.Get(lock); there && v == value {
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
