package redisstore

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// Inspect implements [driver.Store]. A waiter has no Expires, because it stays queued as long as
// its process is reachable. A holder's Joined is estimated from its ticket, and so is Granted
// unless the lock was handed off later. Its TTL is 0, because the server stores only the time
// remaining.
func (s *Store) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	for began := elapsed.Now(); ; {
		q, err := bound.Call(ctx, func() (lease.Queue, error) { return s.operations.inspect(ctx, s.keys.keys(name, "")) })
		if s.retryMigration(ctx, began, err) {
			continue
		}
		if err != nil {
			return lease.Queue{}, fault(s.explain(name, err))
		}
		s.responded.Store(true)
		return q, nil
	}
}

func parseQueue(fields []any) (lease.Queue, error) {
	p := parser{fields: fields}
	head, ok := p.next().([]any)
	if !ok {
		return lease.Queue{}, fmt.Errorf("response has no header")
	}
	r, err := parseReply(head)
	if err != nil {
		return lease.Queue{}, err
	}
	places, about, last, shares := p.pairs(), p.hash(), p.number(), p.hash()
	if p.err != nil {
		return lease.Queue{}, p.err
	}
	var waiting []redis.Z
	for _, pair := range places {
		score, err := strconv.ParseFloat(pair[1], 64)
		if err != nil {
			return lease.Queue{}, fmt.Errorf("invalid ticket %q in the queue", pair[1])
		}
		waiting = append(waiting, redis.Z{Member: pair[0], Score: score})
	}
	return queue(r, last, waiting, about, shares)
}

// queue builds a name's state. about is the hash of waiter entries, and shares is the hash of
// readers or permit holders.
func queue(r reply, last uint64, waiting []redis.Z, about, shares map[string]string) (lease.Queue, error) {
	q := lease.Queue{Now: r.now, Last: last}
	if c, several := parseSharedLock(r.value); several {
		q.Claims = shareEntries(r, c, shares)
	} else if r.taken {
		e, err := holderEntry(r, about)
		if err != nil {
			return lease.Queue{}, err
		}
		q.Claims = append(q.Claims, e)
	}
	for _, z := range waiting {
		id, _ := z.Member.(string)
		if e, ok := waiterEntry(id, z.Score, about[id]); ok {
			q.Claims = append(q.Claims, e)
		}
	}
	for _, e := range q.Claims {
		q.Last = max(q.Last, e.Ticket) // the ticket key can expire before the claims
	}
	q.SetSeal(parseSeal(r.sealText, r.sealLeft))
	return q, nil
}

func holderEntry(r reply, about map[string]string) (lease.Entry, error) {
	h, err := parseHolder(r.value)
	if err != nil {
		return lease.Entry{}, err
	}
	e := lease.Entry{Claim: lease.Claim{ID: h.ID, Owner: h.Owner}, Ticket: h.Ticket, Foreign: h.Foreign}
	if r.left >= 0 {
		e.Expires = r.now.Add(r.left)
	}
	if h.ID == "" {
		e.Joined, e.Granted = r.now, r.now // the real times are unknown
		return e, nil
	}
	e.Joined = time.UnixMicro(int64(h.Ticket))
	e.Granted = e.Joined
	var ticket uint64
	var ms int64
	var room uint8 // older clients omit it
	if n, _ := fmt.Sscanf(about["!since"], "%d %d %d", &ticket, &ms, &room); n >= 2 && ticket == h.Ticket {
		e.Granted, e.Room = time.UnixMilli(ms), int(room)
	}
	return e, nil
}

// waiterEntry parses a waiter's entry; see entry in scripts/queue.lua.
func waiterEntry(id string, ticket float64, text string) (lease.Entry, bool) {
	parts, ok := cutAll(text, 9)
	if !ok {
		return lease.Entry{}, false
	}
	ttl, err := strconv.ParseUint(parts[1], 10, 53)
	room, err2 := strconv.ParseUint(parts[2], 10, 31)
	joined, err3 := strconv.ParseUint(parts[3], 10, 53)
	slots, err4 := strconv.ParseUint(parts[4], 10, 31)
	need, err5 := strconv.ParseUint(parts[5], 10, 31)
	token, err6 := lease.ParseToken(parts[6] + "0" + parts[8])
	if firstError(err, err2, err3, err4, err5, err6) != nil || !(ticket > 0 && ticket < 1<<53) {
		return lease.Entry{}, false
	}
	c := claimOf(id, token.Owner, int(slots), int(need))
	c.TTL, c.Room = millis(int64(ttl)), int(room)
	return lease.Entry{
		Claim:  c,
		Ticket: uint64(ticket), Room: int(room), Joined: time.UnixMilli(int64(joined)),
	}, true
}
