package redisstore

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// formats are moves that name who holds a lock key which is no string: another library, whose
// locks and ours cannot wait for each other. It is looked at where a move has failed for it.
type formats struct {
	moves

	client conn
}

func (f formats) over(client conn) moves {
	return formats{f.moves.over(client), client}
}

func (f formats) join(ctx context.Context, keys []string, j joining) (reply, error) {
	r, err := f.moves.join(ctx, keys, j)
	return r, f.named(ctx, keys, err)
}

func (f formats) leave(ctx context.Context, keys []string, l leaving) (reply, error) {
	r, err := f.moves.leave(ctx, keys, l)
	if l.own() {
		return f.lostIfOverwritten(ctx, keys, r, err)
	}
	return r, f.named(ctx, keys, err)
}

func (f formats) renew(ctx context.Context, all []renewal) ([]reply, []error) {
	replies, errs := f.moves.renew(ctx, all)
	for i, err := range errs {
		replies[i], errs[i] = f.lostIfOverwritten(ctx, all[i].keys, replies[i], err)
	}
	return replies, errs
}

func (f formats) inspect(ctx context.Context, keys []string) (lease.Queue, error) {
	q, err := f.moves.inspect(ctx, keys)
	return q, f.named(ctx, keys, err)
}

// lostIfOverwritten reports the claim as gone if the call failed because the lock key is no longer
// a string. A wrong type in any other key of the name remains an error.
func (f formats) lostIfOverwritten(ctx context.Context, keys []string, r reply, err error) (reply, error) {
	if serverCode(err) != "WRONGTYPE" || serverCode(f.client.Get(ctx, keys[lockKey]).Err()) != "WRONGTYPE" {
		return r, err
	}
	r = reply{state: "gone", taken: true, value: "a key of another type", once: r.once}
	if other, ok := errors.AsType[*heldElsewhere](f.named(ctx, keys, err)); ok {
		r.value = other.holder
	}
	return r, nil
}

// named is the error with the holder's name, if it is about a key of a format that is known.
func (f formats) named(ctx context.Context, keys []string, err error) error {
	if serverCode(err) != "WRONGTYPE" {
		return err
	}
	// Not HGETALL: it may be a hash of a million fields that is nobody's lock. A lock is small,
	// and the server has all of it in the first answer.
	pipe := f.client.Pipeline()
	scan, left := pipe.HScan(ctx, keys[lockKey], 0, "", 10), pipe.PTTL(ctx, keys[lockKey])
	if _, failed := pipe.Exec(ctx); failed != nil {
		return err
	}
	fields, _ := scan.Val()
	if holder := redisson(fields); holder != "" {
		return &heldElsewhere{holder + during(left.Val()), err}
	}
	return err
}

func during(left time.Duration) string {
	if left < 0 {
		return ", without an end"
	}
	return " for another " + left.Round(time.Second).String()
}

// heldElsewhere is who holds a key of another format.
type heldElsewhere struct {
	holder string
	err    error
}

func (e *heldElsewhere) Error() string { return e.holder }
func (e *heldElsewhere) Unwrap() error { return e.err }

// redissonHolder is a field of a Redisson lock: a client and its thread, which has taken the
// lock as often as the value says. Of a read-write lock there is also the field "mode".
var redissonHolder = regexp.MustCompile(`^([0-9a-f-]{32,36}):([0-9]+)(:write)?$`)

// redisson is who holds a lock of Redisson's, "" if the fields and their values are none.
func redisson(fields []string) string {
	purpose := ""
	var holders []string
	for pair := range slices.Chunk(fields, 2) {
		if pair[0] == "mode" && (pair[1] == "read" || pair[1] == "write") {
			purpose = map[string]string{"read": " for reading", "write": " for writing"}[pair[1]]
			continue
		}
		parts := redissonHolder.FindStringSubmatch(pair[0])
		if parts == nil {
			return ""
		}
		holder := "thread " + parts[2] + " of client " + parts[1]
		if pair[1] != "1" {
			holder += ", reentrant " + lease.Printable(pair[1])
		}
		holders = append(holders, holder)
	}
	if len(holders) == 0 {
		return ""
	}
	slices.Sort(holders)
	if more := len(holders) - 1; more > 0 {
		holders = []string{holders[0], fmt.Sprintf("and %d more", more)}
	}
	return "held by Redisson" + purpose + " (" + strings.Join(holders, ", ") + ")"
}
