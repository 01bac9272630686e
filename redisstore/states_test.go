//go:build unix

package redisstore

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// An errorState is a state in which a server rejects every write. TestHandoffWhenOutOfMemory
// covers OOM, which allows renewals and releases.
type errorState struct {
	enter func(t *testing.T, server *servertest.RedisServer)
	leave []string // the command that ends the state
}

// errorStates lists the states by their error code.
var errorStates = map[string]errorState{
	"READONLY": {leave: []string{"REPLICAOF", "NO", "ONE"}, enter: becomeReplica},
	"MASTERDOWN": {leave: []string{"REPLICAOF", "NO", "ONE"}, enter: func(t *testing.T, server *servertest.RedisServer) {
		mustDo(t, server, "CONFIG", "SET", "replica-serve-stale-data", "no")
		becomeReplica(t, server)
	}},
	"NOREPLICAS": {leave: []string{"CONFIG", "SET", "min-replicas-to-write", "0"}, enter: func(t *testing.T, server *servertest.RedisServer) {
		mustDo(t, server, "CONFIG", "SET", "min-replicas-to-write", "1")
	}},
	"MISCONF": {leave: []string{"CONFIG", "SET", "save", ""}, enter: func(t *testing.T, server *servertest.RedisServer) {
		// A directory in place of the snapshot makes its rename fail.
		if err := os.MkdirAll(filepath.Join(server.Dir(), "dump.rdb", "child"), 0o700); err != nil {
			t.Fatal(err)
		}
		mustDo(t, server, "CONFIG", "SET", "save", "3600 1")
		mustDo(t, server, "BGSAVE")
		eventually(t, "the save to fail", func() bool { return server.Info("persistence")["rdb_last_bgsave_status"] == "err" })
	}},
	"BUSY": {leave: []string{"SCRIPT", "KILL"}, enter: func(t *testing.T, server *servertest.RedisServer) {
		mustDo(t, server, "CONFIG", "SET", "lua-time-limit", "10")
		go func() { _, _ = server.Do("EVAL", "while true do end", "0") }()
		eventually(t, "the server to be busy", func() bool {
			_, err := server.Do("GET", "x")
			return err != nil && strings.HasPrefix(err.Error(), "BUSY")
		})
	}},
	"LOADING": {leave: []string{"CONFIG", "SET", "key-load-delay", "0"}, enter: func(t *testing.T, server *servertest.RedisServer) {
		mustDo(t, server, "CONFIG", "SET", "rdbcompression", "no")
		mustDo(t, server, "EVAL", "for i = 1, 5000 do redis.call('SET', 'k' .. i, string.rep('x', 1024), 'PX', 600000) end", "0")
		mustDo(t, server, "SAVE")
		// At 30 ms per key, loading outlasts the test. The server responds after each key.
		server.Restart("--key-load-delay", "30000", "--loading-process-events-interval-bytes", "1024")
	}},
}

// becomeReplica makes the server the replica of a master that rejects it.
func becomeReplica(t *testing.T, server *servertest.RedisServer) {
	master := servertest.Redis(t, servertest.RedisConfig{Password: "unknown to the replica"})
	host, port, _ := strings.Cut(master.Addr(), ":")
	mustDo(t, server, "REPLICAOF", host, port)
}

// Hazard: READONLY, LOADING or CLUSTERDOWN is mistaken for the lock's state.
// Safeguard: These are reported as unavailable.
func TestServerErrorsAreUnavailableAndChangeNoLock(t *testing.T) {
	t.Parallel()
	for code, state := range errorStates {
		t.Run(code, func(t *testing.T) {
			t.Parallel()
			server := start(t, servertest.RedisConfig{WhileLoading: true})
			connect := func() *Store {
				return withoutIndex(storeWith(t, &redis.Options{Addr: server.Addr(), MaxRetries: -1}, Options{}))
			}
			held := acquire(t, connect(), "held")

			state.enter(t, server)
			s := connect()
			_, joined := s.Join(t.Context(), "free", unwilling(claim(long)))
			renewed := s.Renew(t.Context(), []driver.Ref{held})[0].Err
			_, left := s.Leave(t.Context(), "held", held.Token.ID, held.Token.Ticket, lease.Seal{})
			for call, err := range map[string]error{"join": joined, "renew": renewed, "leave": left} {
				if f, ok := errors.AsType[*driver.Fault](err); !ok || f.Kind != driver.Unavailable || !strings.Contains(err.Error(), code) {
					t.Errorf("%s = %v, want an unavailable store that reports %s", call, err, code)
				}
			}

			mustDo(t, server, state.leave...)
			eventually(t, "the server to recover", func() bool {
				_, err := server.Do("DEL", "x")
				return err == nil
			})
			mustRenew(t, s, held, lease.Held)
			acquire(t, s, "free")
		})
	}
}
