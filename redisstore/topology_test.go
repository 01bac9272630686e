//go:build unix

package redisstore

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/lease"
)

// shardByFirstKey imitates a proxy that routes each command by its first key and ignores the other
// keys. Commands without a key, such as INFO, go to the first shard.
func shardByFirstKey(shards ...*redis.Client) redis.Hook {
	return testHook{around: func(ctx context.Context, cmds []redis.Cmder, _ func() error) (err error) {
		for _, cmd := range cmds {
			key := ""
			switch cmd.Name() {
			case "eval", "evalsha":
				key = cmd.Args()[3].(string)
			case "set":
				key = cmd.Args()[1].(string)
			}
			err = firstError(err, shards[int(slot(key))%len(shards)].Process(ctx, cmd))
		}
		return err
	}}
}

func TestBatchExcludesBehindShardingProxy(t *testing.T) {
	t.Parallel()
	addr := serve(t).Addr()
	proxy := shardByFirstKey(clientOf(t, &redis.Options{Addr: addr}), clientOf(t, &redis.Options{Addr: addr, DB: 1}))
	s, other := withoutIndex(newStore(t, addr, Options{})), withoutIndex(newStore(t, addr, Options{}))
	s.client.AddHook(proxy)
	other.client.AddHook(proxy)
	var names []string
	for i := range 8 {
		names = append(names, fmt.Sprint(i))
	}
	for _, out := range joinBatch(t, batching(t, s), members(names...)) {
		if out.Err != nil || out.State != lease.Held {
			t.Fatalf("Join = %v, %v", out.State, out.Err)
		}
	}
	for _, m := range members(names...) {
		join(t, other, m.name, m.Claim, lease.Busy)
	}
}

func TestProbeResultExpires(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	eventually(t, "a successful probe", s.singleServer)
	s.work.Wait()
	if n := mustDo(t, server, "DBSIZE"); n != int64(0) {
		t.Errorf("the probe left %v keys", n)
	}

	s.client.AddHook(shardByFirstKey(clientOf(t, &redis.Options{Addr: server.Addr()}), clientOf(t, &redis.Options{Addr: server.Addr(), DB: 1})))
	s.topology.singleUntil, s.topology.nextProbe = s.topology.singleUntil.Add(-2*probeInterval), time.Time{}
	if s.singleServer() {
		t.Error("an expired probe still counts")
	}
	s.work.Wait()
	if s.singleServer() {
		t.Error("the second shard was not detected")
	}
}
