package protocol

import (
	"context"
	"strconv"

	"github.com/redis/go-redis/v9"
)

// isMigrating reports whether a cluster rejected a call because its slot is migrating. Until the
// migration ends, a command may name several keys only if all of them exist on one node.
func isMigrating(client Conn, err error) bool {
	code := ServerCode(err)
	return ClusterOf(client) != nil && (code == "TRYAGAIN" || code == "ASK")
}

// renewMigrating renews a lock in a migrating slot; see scripts/alone.lua.
func (s Scripts) renewMigrating(ctx context.Context, r Renewal) (got Result) {
	args := []any{r.Token.String(), strconv.FormatUint(r.Token.Ticket, 10), r.TTL.Milliseconds(), r.Token.ID}
	for _, keys := range [][]string{{r.Keys[LockKey]}, {r.Keys[LockKey], r.Keys[SharesKey]}} {
		got = s.RunAll(ctx, AloneScript, false, []Call{{keys, args}})[0]
		if addr, ok := redis.IsAskError(got.Err); ok && s.Replicas != nil {
			// WAIT needs the script's connection, so go-redis cannot follow the redirect for us.
			_ = ClusterOf(s.Client).ForEachMaster(ctx, func(ctx context.Context, master *redis.Client) error {
				if master.Options().Addr == addr {
					got = s.renewImporting(ctx, master, keys, args)
				}
				return nil
			})
		}
		if got.Err != nil || len(got.Fields) == 0 || got.Fields[0] != "shares" {
			break
		}
	}
	return got
}

// renewImporting renews a lock on the node that imports its slot, and waits for that node's replicas.
func (s Scripts) renewImporting(ctx context.Context, node *redis.Client, keys []string, args []any) Result {
	wait, err := s.Replicas.Prepare(ctx, node)
	if err != nil {
		return Result{Err: err}
	}
	pipe := node.Pipeline()
	pipe.Do(ctx, "asking")
	cmd := pipe.Eval(ctx, AloneScript.Text, keys, args...)
	wait.Add(ctx, pipe, node)
	_, err = pipe.Exec(ctx)
	fields, err := AloneScript.pipelineResult(cmd, err)
	return Result{Fields: fields, Err: err, Wait: wait}
}
