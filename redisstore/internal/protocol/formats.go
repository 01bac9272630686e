package protocol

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

// formats wraps operations to identify the holder after a WRONGTYPE error. A lock key that is not a
// string belongs to a library that cannot share locks with redlatch.
type formats struct {
	Operations

	client Conn
}

func (f formats) Over(client Conn) Operations {
	return formats{f.Operations.Over(client), client}
}

func (f formats) Join(ctx context.Context, keys []string, j JoinRequest) (Reply, error) {
	r, err := f.Operations.Join(ctx, keys, j)
	return r, f.named(ctx, keys, err)
}

func (f formats) Leave(ctx context.Context, keys []string, l LeaveRequest) (Reply, error) {
	r, err := f.Operations.Leave(ctx, keys, l)
	if l.isByOwner() {
		return f.lostIfOverwritten(ctx, keys, r, err)
	}
	return r, f.named(ctx, keys, err)
}

func (f formats) Renew(ctx context.Context, all []Renewal) ([]Reply, []error) {
	replies, errs := f.Operations.Renew(ctx, all)
	for i, err := range errs {
		replies[i], errs[i] = f.lostIfOverwritten(ctx, all[i].Keys, replies[i], err)
	}
	return replies, errs
}

func (f formats) Inspect(ctx context.Context, keys []string) (lease.Queue, error) {
	q, err := f.Operations.Inspect(ctx, keys)
	return q, f.named(ctx, keys, err)
}

// lostIfOverwritten reports the claim as gone if the call failed because the lock key is no longer
// a string. A wrong type in any other key of the name remains an error.
func (f formats) lostIfOverwritten(ctx context.Context, keys []string, r Reply, err error) (Reply, error) {
	if ServerCode(err) != "WRONGTYPE" || ServerCode(f.client.Get(ctx, keys[LockKey]).Err()) != "WRONGTYPE" {
		return r, err
	}
	r = Reply{State: "gone", Taken: true, Value: "a key of another type", Once: r.Once}
	if other, ok := errors.AsType[*heldElsewhere](f.named(ctx, keys, err)); ok {
		r.Value = other.holder
	}
	return r, nil
}

// named adds the holder to a WRONGTYPE error if the key has a known lock format.
func (f formats) named(ctx context.Context, keys []string, err error) error {
	if ServerCode(err) != "WRONGTYPE" {
		return err
	}
	// Avoid HGETALL: the key may be a huge, unrelated hash. A lock fits in the first HSCAN page.
	const pageSize = 10
	pipe := f.client.Pipeline()
	scan, left := pipe.HScan(ctx, keys[LockKey], 0, "", pageSize), pipe.PTTL(ctx, keys[LockKey])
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
		return ", with no expiry"
	}
	return " for another " + left.Round(time.Second).String()
}

// heldElsewhere describes the holder of a lock in another format.
type heldElsewhere struct {
	holder string
	err    error
}

func (e *heldElsewhere) Error() string { return e.holder }
func (e *heldElsewhere) Unwrap() error { return e.err }

// redissonHolder matches a field of a Redisson lock: a client and a thread. Its value is the
// reentrancy count. A read-write lock also has the field "mode".
var redissonHolder = regexp.MustCompile(`^([0-9a-f-]{32,36}):([0-9]+)(:write)?$`)

// redisson describes the holders of a Redisson lock. It returns "" for any other hash.
func redisson(fields []string) string {
	purpose := ""
	var holders []string
	for pair := range slices.Chunk(fields, 2) {
		field, value := pair[0], pair[1]
		if field == "mode" && (value == "read" || value == "write") {
			purpose = map[string]string{"read": " for reading", "write": " for writing"}[value]
			continue
		}
		parts := redissonHolder.FindStringSubmatch(field)
		if parts == nil {
			return ""
		}
		client, thread := parts[1], parts[2]
		holder := "thread " + thread + " of client " + client
		if value != "1" {
			holder += ", reentrant " + lease.Printable(value)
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
