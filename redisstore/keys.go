package redisstore

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
)

// keyspace says under which keys a name lives. Names are printable, so they have no
// control characters, and neither may the rest of a lock key: one with any is never a lock's.
//
// The lock key is the name between a prefix and a suffix, a plain string that clients of
// other libraries lock too. What else belongs to the name must be in the same slot of a
// Redis Cluster, for every legal name, and begin as all keys do, so that one ACL pattern
// covers all of it. A slot is that of the whole key, or, if the key has a "{" and a "}"
// behind it with something between the first ones, of what is between. With K the lock key,
// H what all keys begin with, and x saying what is kept there:
//
//	lock key                        further keys            slot
//	lock:a{42}b  has a tag          K \x01 x                of the same tag, 42
//	lock:a{b     no tag, no "}"     H {K} \x02 x            K is the tag
//	lock:a{}b    no tag, but a "}"  H {n} \x03 x \x03 K     n is a number with the slot of K
//
// In the third case K cannot stand between braces, for the tag would end at its "}".
// The first control character says which case it is, and K can be read back from
// each, so no two names share a key.
type keyspace struct {
	prefix, suffix string
}

// placeholder is where the name stands in a template.
const placeholder = "{name}"

// keyspaceOf reads what the Options say of keys.
func keyspaceOf(o Options) (keyspace, error) {
	k := keyspace{prefix: o.Prefix}
	switch {
	case o.NoPrefix && o.Prefix != "":
		return keyspace{}, fmt.Errorf("the prefix %q and NoPrefix exclude each other", o.Prefix)
	case o.KeyTemplate != "" && (o.NoPrefix || o.Prefix != ""):
		return keyspace{}, fmt.Errorf("the template %q says all of a key: leave the prefix out", o.KeyTemplate)
	case o.KeyTemplate != "":
		if n := strings.Count(o.KeyTemplate, placeholder); n != 1 {
			return keyspace{}, fmt.Errorf("the template %q has %s %d times in it; it needs it once, or names would share a key", o.KeyTemplate, placeholder, n)
		}
		k.prefix, k.suffix, _ = strings.Cut(o.KeyTemplate, placeholder)
	case o.Prefix == "" && !o.NoPrefix:
		k.prefix = "lock:"
	}
	for _, part := range []string{k.prefix, k.suffix} {
		for i := range len(part) {
			if part[i] < ' ' || part[i] == 0x7f {
				return keyspace{}, fmt.Errorf("what is to stand in keys, %q, has a control character at byte %d", part, i)
			}
		}
	}
	return k, nil
}

// lock is the name's lock key.
func (k keyspace) lock(name string) string { return k.prefix + name + k.suffix }

// name is what lock was called with.
func (k keyspace) name(key string) (string, bool) {
	behind, ok := strings.CutPrefix(key, k.prefix)
	name, ok2 := strings.CutSuffix(behind, k.suffix)
	return name, ok && ok2
}

// head is what all keys and channels begin with: the prefix, but for a "{" in it that begins
// no tag by itself. Behind that one no other could begin one.
func (k keyspace) head() string {
	if tag(k.prefix) != "" {
		return k.prefix
	}
	head, _, _ := strings.Cut(k.prefix, "{") // mutant: whole-hash-tag
	return head
}

// furtherKeys is what is kept of a name beside its lock, in the order of scripts/prelude.lua.
var furtherKeys = [...]string{"q", "w", "t", "s", "x", "h"}

// keys are all keys of a call about one claim of the name, in the order of
// scripts/prelude.lua.
func (k keyspace) keys(name, id string) []string {
	lock := k.lock(name)
	before, behind := k.around(lock)
	keys := make([]string, 1+len(furtherKeys))
	keys[lockKey] = lock
	var all strings.Builder // they are cut from one text: a lock is taken often
	all.Grow((len(before)+len(behind)+1)*(len(keys)-1) + len(id))
	for i, what := range furtherKeys {
		begin := all.Len()
		all.WriteString(before)
		all.WriteString(what)
		if i+1 == stoneKey {
			all.WriteString(id)
		}
		all.WriteString(behind)
		keys[i+1] = all.String()[begin:]
	}
	return keys
}

// Key is one of the keys that keep a name.
type Key struct {
	Key  string
	Type string // as the server has it
	What string // is in it
}

// Keys are the keys under which the server keeps that name, for people who look with
// other tools. Each is there only while it is needed. What a claim that left leaves
// behind for a minute is not listed.
func (s *Store) Keys(name string) []Key {
	keys := s.keys.keys(name, "")
	return []Key{
		{keys[0], "string", "the lock: its holder's token, with the lease as its time to live"},
		{keys[1], "zset", "who waits, by ticket"},
		{keys[2], "hash", "about those who wait, by claim"},
		{keys[3], "string", "the last ticket"},
		{keys[4], "string", "the seal: closed though nobody holds it"},
		{keys[6], "hash", "who has a share, by claim, where several hold it"},
	}
}

// further returns the naming of the keys that belong to the name.
func (k keyspace) further(name string) func(what string) string {
	before, behind := k.around(k.lock(name))
	return func(what string) string { return before + what + behind }
}

// around is what stands before and behind x in the further keys of that lock key.
func (k keyspace) around(key string) (before, behind string) {
	switch {
	case tag(key) != "":
		return key + "\x01", ""
	case !strings.Contains(key, "}"): // mutant: same-slot
		return k.head() + "{" + key + "}\x02", ""
	}
	return k.head() + "{" + slotTag(slot(key)) + "}\x03", "\x03" + key
}

// channel is that of one process. Channels know no database numbers; the process's
// random name keeps programs in two databases apart.
func (k keyspace) channel(process string) string { return k.head() + "\x04c" + process }

// shardChannel is that of one process in one slot of a cluster.
func (k keyspace) shardChannel(slot uint16, process string) string {
	if tag(k.prefix) != "" {
		return k.prefix + "\x04s" + process // no name has another slot
	}
	return k.head() + "{" + slotTag(slot) + "}\x04s" + process
}

// sharded reports whether the channel is one of a slot, as the function of that name in
// line.lua does: nothing else in a key has such a character.
func sharded(channel string) bool { return strings.Contains(channel, "\x04s") }

// news is the channel of all processes: what each of them may have to know.
func (k keyspace) news() string { return k.head() + "\x04b" }

// index is the key that lists the processes which keep records of what they hold, and
// record one process's. They share a slot: a script writes both.
func (k keyspace) index() string                { return k.head() + "{\x04names}" }
func (k keyspace) record(process string) string { return k.index() + process }

// seals is the key that lists the names which are closed, and those whose holder's process
// has ended. No process has so short a name.
func (k keyspace) seals() string { return k.index() + "s" }

// mark is the key by which a server shows that it remembers: see node.go.
func (k keyspace) mark() string { return k.index() + "r" }

// floor is the key of the ticket floor in the slot of hashTag; see floor.go.
func (k keyspace) floor(hashTag string) string {
	if tag(k.prefix) != "" {
		return k.prefix + "\x04f" // all names share one slot
	}
	return k.head() + "{" + hashTag + "}\x04f"
}

// probe returns a process's i-th probe key, which is routed like a lock key; see topology.go.
func (k keyspace) probe(i int, process string) string {
	return k.lock("{" + strconv.Itoa(i) + "}\x04p" + process)
}

// tag is the part of a key that decides its slot; "" means that all of it does.
func tag(key string) string {
	_, rest, ok := strings.Cut(key, "{")
	if !ok {
		return ""
	}
	tag, _, ok := strings.Cut(rest, "}")
	if !ok {
		return ""
	}
	return tag
}

const slots = 16384

// slot is the key's slot in a Redis Cluster.
func slot(key string) uint16 {
	if t := tag(key); t != "" {
		key = t
	}
	return crc16(key) % slots
}

// crc16 is CRC-16/XMODEM, as used by Redis Cluster.
func crc16(s string) uint16 {
	var crc uint16
	for i := range len(s) {
		crc ^= uint16(s[i]) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x1021
			} else {
				crc <<= 1
			}
		}
	}
	return crc
}

// slotTag is the smallest number whose text has that slot.
func slotTag(slot uint16) string { return strconv.Itoa(slotTags()[slot]) }

var slotTags = sync.OnceValue(func() *[slots]int {
	var tags [slots]int
	for i := range tags {
		tags[i] = -1
	}
	for n, missing := 0, slots; missing > 0; n++ {
		if s := crc16(strconv.Itoa(n)) % slots; tags[s] < 0 {
			tags[s] = n
			missing--
		}
	}
	return &tags
})
