package redisstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/lease"
)

// Hold is what a [Guard] must know of a hold. A *redlatch.Held is one.
type Hold interface {
	StoreName() string
	Token() string
}

// A Guard runs a script of the caller's in the same step as it sees that a lock is still
// held. No pause between the check and the change can come between, as it can with
// Held.Valid: who has lost the lock changes nothing.
//
// It is for who holds the lock alone: of two readers, or two who have permits, neither keeps the
// other one out.
//
// It guards what is kept on the same server as the lock. What lies elsewhere is guarded by
// the fence, compared where it lies.
type Guard struct {
	s      *Store
	script script
}

// NewGuard takes the Lua text of a script as EVAL does: it has its KEYS and ARGV, and what
// it returns is what [Guard.Run] returns. It does not connect: a fault of the text is told
// by the first Run.
//
// Stock that is counted on the same server is checked and subtracted like this, by nobody who
// has lost the lock, and once for each request however often it is sent:
//
//	deduct := store.NewGuard(`
//		local before = redis.call('HGET', KEYS[2], ARGV[1])
//		if before then return tonumber(before) end -- asked again: the same answer
//		local left = tonumber(redis.call('GET', KEYS[1]) or '0') - 1
//		if left < 0 then return -1 end
//		redis.call('SET', KEYS[1], left)
//		redis.call('HSET', KEYS[2], ARGV[1], left)
//		return left`)
//	left, err := deduct.Run(ctx, held, []string{"stock:{42}", "orders:{42}"}, request)
//
// For that alone a plain EVAL is enough: the lock is for what goes with it, one buyer at a time.
func (s *Store) NewGuard(text string) *Guard {
	return &Guard{s: s, script: newScript(guardHead + text + guardTail)}
}

// The caller's first line stays the first line, as messages of the server count them. Its
// KEYS and ARGV are without what the guard has added behind. A lock key that has become
// something else than a string is lost; one that may not be read is not; and who has a share of
// it (scripts/shares.lua) has not lost it either. That a lock is lost is not believed of a replica,
// which stale in scripts/answer.lua tells.
const (
	guardHead = "local guard = { redis.pcall('GET', KEYS[#KEYS - 1]), ARGV[#ARGV], KEYS[#KEYS] } KEYS[#KEYS] = nil KEYS[#KEYS] = nil ARGV[#ARGV] = nil " +
		"if type(guard[1]) == 'table' and not string.find(guard[1].err, '^WRONGTYPE') then return guard[1] end " +
		"if type(guard[1]) == 'string' and string.byte(guard[1]) == 42 and " +
		"type(redis.pcall('HGET', guard[3], string.match(guard[2], '^[^.]*'))) == 'string' then return { 2 } end " +
		"if guard[1] ~= guard[2] then local set = redis.pcall('HDEL', guard[3], '!') " + // mutant: guard-compares
		"if type(set) == 'table' and string.find(set.err, 'READONLY', 1, true) then return set end return { 0 } end local function guarded() "
	guardTail = "\nend\nlocal reply = guarded()\nif type(reply) == 'table' and reply.err then return reply end\nreturn { 1, reply }\n"
)

// Run runs the script if h still has the lock, both in one step, and returns what the
// script returns; nil for nothing. An error that is [lease.ErrLost] says that h has lost it, or
// given it back: nothing was done. An answer of the server that is an error comes as it is,
// the script's own as well as READONLY or NOPERM; what the script had written before stays,
// as with EVAL.
//
// The call is sent once. If no answer comes it may have been carried out, and the error is a
// [driver.Fault], Unavailable. A script that keeps what it has done under an ID of the request
// can be sent again, see [Store.NewGuard].
//
// In a Redis Cluster the keys must be in the lock's slot, or nothing is sent: give the name
// and the keys the same hash tag, such as sale/{42} and stock:{42}.
//
// An ACL user needs the rights to what the script does beside those of the Store. A [Plain]
// has guards too, where its server runs scripts at all.
//
// The server that answers is asked, and no other: what Options.Replicas promises of locks a
// Guard does not promise of what its script writes.
func (g *Guard) Run(ctx context.Context, h Hold, keys []string, args ...any) (result any, err error) {
	lender, ok := h.(tokenLender)
	if !ok {
		return g.run(ctx, h.StoreName(), h.Token(), keys, args)
	}
	err = lender.WithToken(func(token string) (err error) {
		result, err = g.run(ctx, h.StoreName(), token, keys, args)
		return err
	})
	return result, err
}

// tokenLender is implemented by *redlatch.Held. The script is sent only once, so after a successful
// response no copy of the token is in flight and the lock can still be handed off locally.
type tokenLender interface {
	WithToken(func(token string) error) error
}

func (g *Guard) run(ctx context.Context, name, token string, keys []string, args []any) (any, error) {
	lock := g.s.keys.lock(name)
	if err := g.refuses(lock, keys); err != nil {
		return nil, &driver.Fault{Kind: driver.Refused, Err: err}
	}
	all := append(append(make([]string, 0, len(keys)+2), keys...), lock, g.s.keys.further(name)("h"))
	with := append(append(make([]any, 0, len(args)+1), args...), token)
	reply, err := bound.Call(ctx, func() ([]any, error) { return g.script.runOnce(ctx, g.s.client, all, with...) }) // mutant: guard-sent-once
	switch {
	case serverCode(err) != "":
		return nil, err
	case err != nil:
		return nil, fault(err)
	case len(reply) == 0:
		return nil, &driver.Fault{Kind: driver.Unavailable, Err: errors.New("an empty answer")}
	case reply[0] == int64(0):
		return nil, fmt.Errorf("%w: the server does not have %s for this hold any more; nothing was done", lease.ErrLost, lease.Printable(lock))
	case reply[0] == int64(2):
		return nil, &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("%s is held together with others (readers, or a semaphore's): a Guard is for who holds it alone; nothing was done", lease.Printable(lock))}
	case len(reply) == 1:
		return nil, nil
	}
	return reply[1], nil
}

func (g *Guard) refuses(lock string, keys []string) error {
	if clusterOf(g.s.client) == nil {
		return nil
	}
	for _, key := range keys {
		if slot(key) != slot(lock) { // mutant: guard-keys-slot
			return fmt.Errorf("the key %s is in slot %s, and the lock %s in %s: in a cluster they must share one; give both the same hash tag, such as {42}",
				lease.Printable(key), strconv.Itoa(int(slot(key))), lease.Printable(lock), strconv.Itoa(int(slot(lock))))
		}
	}
	return nil
}
