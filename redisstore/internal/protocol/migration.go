package protocol

import (
	"context"
	"strconv"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// isMigrating reports whether a cluster rejected a call because its slot is migrating. Until the
// migration ends, a command may name several keys only if all of them exist on one node.
func isMigrating(client Conn, err error) bool {
	code := ServerCode(err)
	return ClusterOf(client) != nil && (code == "TRYAGAIN" || code == "ASK")
}

// renewMigrating renews a lock in a migrating slot; see scripts/alone.lua.
func (s Scripts) renewMigrating(ctx context.Context, r Renewal) Result {
	args := []any{r.Token.String(), strconv.FormatUint(r.Token.Ticket, 10), r.TTL.Milliseconds(), r.Token.ID}
	result := s.renewKeys(ctx, []string{r.Keys[LockKey]}, args)
	needsShares := result.Err == nil && len(result.Fields) > 0 && result.Fields[0] == "shares"
	if !needsShares {
		return result
	}
	return s.renewKeys(ctx, []string{r.Keys[LockKey], r.Keys[SharesKey]}, args)
}

// renewKeys runs the script of renewMigrating on the node that has the keys.
func (s Scripts) renewKeys(ctx context.Context, keys []string, args []any) Result {
	result := s.RunAll(ctx, AloneScript, Extension, []Call{{keys, args}})[0]
	addr, redirected := redis.IsAskError(result.Err)
	if !redirected { // without a check, go-redis has followed any redirect
		return result
	}
	// WAIT needs the script's connection, so go-redis cannot follow the redirect for us.
	importer := masterAt(ctx, ClusterOf(s.Client), addr)
	if importer == nil {
		return result
	}
	return s.renewImporting(ctx, importer, keys, args)
}

// masterAt returns the client of the master with the given address, or nil if it finds none.
func masterAt(ctx context.Context, cluster *redis.ClusterClient, addr string) *redis.Client {
	var found atomic.Pointer[redis.Client]
	_ = cluster.ForEachMaster(ctx, func(_ context.Context, master *redis.Client) error { // an error leaves found nil
		if master.Options().Addr == addr {
			found.Store(master)
		}
		return nil
	})
	return found.Load()
}

// renewImporting renews a lock on the node that imports its slot, and waits for that node's replicas.
func (s Scripts) renewImporting(ctx context.Context, node *redis.Client, keys []string, args []any) Result {
	check, err := s.Guard.Prepare(ctx, node, keys[0], Extension)
	if err != nil {
		return Result{Err: err}
	}
	pipe := node.Pipeline()
	pipe.Do(ctx, "asking")
	cmd := pipe.Eval(ctx, AloneScript.Text, keys, args...)
	receipt := check.Add(ctx, pipe, node)
	_, err = pipe.Exec(ctx)
	fields, err := AloneScript.pipelineResult(cmd, err)
	return Result{Fields: fields, Err: err, Receipt: receipt}
}
