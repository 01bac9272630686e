package redisstore

import (
	"context"
	"strconv"

	"github.com/redis/go-redis/v9"
)

// isMigrating reports whether a cluster rejected a call because its slot is migrating. Until the
// migration ends, a command may name several keys only if all of them exist on one node.
func isMigrating(client conn, err error) bool {
	code := serverCode(err)
	return clusterOf(client) != nil && (code == "TRYAGAIN" || code == "ASK")
}

// renewMigrating renews a lock in a migrating slot; see scripts/alone.lua.
func (s scripts) renewMigrating(ctx context.Context, r renewal) (got ran) {
	args := []any{r.token.String(), strconv.FormatUint(r.token.Ticket, 10), r.ttl.Milliseconds(), r.token.ID}
	for _, keys := range [][]string{{r.keys[lockKey]}, {r.keys[lockKey], r.keys[sharesKey]}} {
		got = s.runAll(ctx, aloneScript, false, []call{{keys, args}})[0]
		if addr, ok := redis.IsAskError(got.err); ok && s.replicas != nil {
			// WAIT needs the script's connection, so go-redis cannot follow the redirect for us.
			_ = clusterOf(s.client).ForEachMaster(ctx, func(ctx context.Context, master *redis.Client) error {
				if master.Options().Addr == addr {
					got = s.renewImporting(ctx, master, keys, args)
				}
				return nil
			})
		}
		if got.err != nil || len(got.fields) == 0 || got.fields[0] != "shares" {
			break
		}
	}
	return got
}

// renewImporting renews a lock on the node that imports its slot, and waits for that node's replicas.
func (s scripts) renewImporting(ctx context.Context, node *redis.Client, keys []string, args []any) ran {
	wait, err := s.replicas.wait(ctx, node)
	if err != nil {
		return ran{err: err}
	}
	pipe := node.Pipeline()
	pipe.Do(ctx, "asking")
	cmd := pipe.Eval(ctx, aloneScript.text, keys, args...)
	wait.add(ctx, pipe, node)
	_, err = pipe.Exec(ctx)
	fields, err := pipelineResult(cmd, err)
	return ran{fields, err, wait}
}
