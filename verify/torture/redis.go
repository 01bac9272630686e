//go:build unix

package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// sides is the number of worker groups whose networks fail independently.
const sides = 2

// redisServer is a single server. It syncs every write, so its data survives a kill.
type redisServer struct {
	run    *run
	server *servertest.RedisServer
	relays []*relay.Relay
}

func startRedis(ctx context.Context, r *run) (topology, error) {
	s := &redisServer{run: r}
	var err error
	s.server, err = servertest.StartRedis(ctx, servertest.RedisConfig{Remembers: true, Args: []string{"--busy-reply-threshold", "50"}})
	if err != nil {
		return nil, err
	}
	for range sides {
		one, err := relay.New(s.server.Addr(), func(err error) { r.abortOn(fmt.Errorf("the relay: %w", err)) })
		if err != nil {
			s.close()
			return nil, err
		}
		s.relays = append(s.relays, one)
	}
	return s, nil
}

func openRedis(p Place) (driver.Store, func() error, error) {
	client.Silence()
	c := redis.NewClient(&redis.Options{Addr: p.At})
	p.instrument(c)
	var store interface {
		driver.Store
		Close() error
	}
	var err error
	if p.Topology == "plain" {
		store, err = redisstore.NewPlain(c, p.redisOptions())
	} else {
		store, err = redisstore.New(c, p.redisOptions())
	}
	if err != nil {
		return nil, nil, err
	}
	return p.Broken.wrap(store, c), func() error { return errors.Join(store.Close(), c.Close()) }, nil
}

func (s *redisServer) place(side int) Place {
	return Place{Topology: s.run.cfg.Topology, At: s.relays[side%sides].Addr()}
}

func (s *redisServer) close() {
	for _, one := range s.relays {
		one.Close()
	}
	s.server.Close()
}

func (s *redisServer) watch(context.Context) {}

// keyOf returns the Redis key of a lock, with the default prefix.
func keyOf(name string) string { return "lock:" + name }

func (s *redisServer) owners(names []string) ([]string, error) {
	return parseOwners(s.server.Do(ownersCommand(names)...))
}

// ownersCommand returns the command whose reply parseOwners parses.
func ownersCommand(names []string) []string {
	args := []string{"MGET"}
	for _, name := range names {
		args = append(args, keyOf(name))
	}
	return args
}

// parseOwners returns the owner of each lock in an MGET reply.
func parseOwners(reply any, err error) ([]string, error) {
	if err != nil {
		return nil, err
	}
	values, _ := reply.([]any)
	owners := make([]string, len(values))
	for i, v := range values {
		if value, _ := v.(string); value != "" {
			owners[i] = ownerOf(value)
		}
	}
	return owners, nil
}

// ownerOf returns the worker named in a lock's value, or "?".
func ownerOf(value string) string {
	token, err := lease.ParseToken(value)
	if err != nil {
		return "?"
	}
	return token.Owner.Name
}

// lasting returns a fault that persists until it is healed.
func lasting(begin, heal func() error) func(*rand.Rand) (func() error, error) {
	return func(*rand.Rand) (func() error, error) { return heal, begin() }
}

// onOneSide returns a fault that affects a random side of the network.
func (s *redisServer) onOneSide(begin, heal func(r *relay.Relay, random *rand.Rand)) func(*rand.Rand) (func() error, error) {
	return func(random *rand.Rand) (func() error, error) {
		one := s.relays[random.IntN(sides)]
		begin(one, random)
		return func() error { heal(one, random); return nil }, nil
	}
}

// configured returns a fault that changes a server setting.
func (s *redisServer) configured(key, broken, sound string) func(*rand.Rand) (func() error, error) {
	set := func(value string) func() error {
		return func() error { _, err := s.server.Do("CONFIG", "SET", key, value); return err }
	}
	return lasting(set(broken), set(sound))
}

// restoreGrace is lines.RestoreGrace. This package must also build with the last release, which lacks it.
const restoreGrace = 2 * time.Second

// restart starts the server. The outage lasts until the workers may acquire again.
func (s *redisServer) restart() error {
	s.server.Restart()
	time.Sleep(restoreGrace)
	return nil
}

func (s *redisServer) nemeses() []Nemesis {
	lockCommands := relay.Match(func(args []string) bool { return relay.Command("EVALSHA")(args) || relay.Command("EXEC")(args) })
	do := func(args ...string) func() error {
		return func() error { _, err := s.server.Do(args...); return err }
	}
	server := func() *servertest.RedisServer { return s.server }
	return []Nemesis{
		{Name: "connection", About: "the server closes one connection", trigger: func(random *rand.Rand) error {
			return s.killConnections(random, func(string) bool { return true })
		}},
		{Name: "connections", About: "the server closes all connections", trigger: func(*rand.Rand) error {
			return s.killConnections(nil, func(string) bool { return true })
		}},
		{Name: "subscriptions", About: "the server closes all subscriptions", trigger: func(*rand.Rand) error {
			return s.killConnections(nil, func(fields string) bool { return strings.Contains(fields, " sub=2 ") })
		}},
		{Name: "scripts", About: "the script cache is flushed", trigger: func(*rand.Rand) error { return do("SCRIPT", "FLUSH")() }},

		{Name: "freeze", About: "the server is paused (SIGSTOP)", begin: lasting(
			func() error { s.server.Stop(); return nil },
			func() error { s.server.Continue(); return nil })},
		{Name: "restart", About: "the server is killed and restarted with its data", begin: lasting(
			func() error { s.server.Kill(); return nil },
			s.restart)},
		{Name: "forget", About: "the server is killed and restarted empty", Forgets: true, begin: lasting(
			func() error { s.server.Kill(); return os.RemoveAll(filepath.Join(s.server.Dir(), "appendonlydir")) },
			s.restart)},

		{Name: "cut", About: "half of the clients cannot reach the server: connections are refused", begin: s.onOneSide(
			func(r *relay.Relay, _ *rand.Rand) { r.Refuse(true); r.Cut() },
			func(r *relay.Relay, _ *rand.Rand) { r.Refuse(false) })},
		{Name: "silence", About: "requests, replies or both are held back for half of the clients", begin: s.onOneSide(
			func(r *relay.Relay, random *rand.Rand) {
				r.Freeze([]relay.Direction{relay.Requests, relay.Replies, relay.Both}[random.IntN(3)])
			},
			func(r *relay.Relay, _ *rand.Rand) { r.Thaw() })},
		{Name: "slow", About: "half of the clients have a one-way latency of a tenth of the TTL", begin: s.onOneSide(
			func(r *relay.Relay, _ *rand.Rand) { r.Delay(relay.Both, s.run.cfg.Pace/10) },
			func(r *relay.Relay, _ *rand.Rand) { r.Delay(relay.Both, 0) })},
		{Name: "replies", About: "a few commands execute, but their connections are reset before the reply", trigger: func(random *rand.Rand) error {
			for range 1 + random.IntN(5) {
				s.relays[random.IntN(sides)].CutReply(lockCommands)
			}
			return nil
		}},
		{Name: "messages", About: "pub/sub messages to half of the clients are silently dropped", spares: true, begin: s.onOneSide(
			func(r *relay.Relay, _ *rand.Rand) { r.DropMessages(true) },
			func(r *relay.Relay, _ *rand.Rand) { r.DropMessages(false) })},

		{Name: "memory", About: "the server's memory is full (OOM)", begin: s.configured("maxmemory", "1kb", "0")},
		{Name: "replicas", About: "required replicas are missing (NOREPLICAS)", begin: s.configured("min-replicas-to-write", "1", "0")},
		{Name: "replica", About: "the server temporarily becomes a replica (READONLY)", begin: lasting(
			do("REPLICAOF", "127.0.0.1", "1"), do("REPLICAOF", "NO", "ONE"))},
		{Name: "disk", About: "the server cannot write to disk (MISCONF)", begin: lasting(s.misconfigure, s.reconfigure)},
		{Name: "busy", About: "a script hangs on the server (BUSY)", begin: lasting(s.hang, do("SCRIPT", "KILL"))},
		{Name: "pause", About: "the server suspends writes (CLIENT PAUSE)", begin: lasting(
			do("CLIENT", "PAUSE", strconv.FormatInt((10*s.run.cfg.Pace).Milliseconds(), 10), "WRITE"), do("CLIENT", "UNPAUSE"))},

		longPause(server),
		stall(server, func() {}),
	}
}

// killConnections closes the matching worker connections, or a random one if one is not nil. The
// harness itself uses the Unix socket.
func (s *redisServer) killConnections(one *rand.Rand, match func(fields string) bool) error {
	list, err := s.server.Do("CLIENT", "LIST")
	if err != nil {
		return err
	}
	var ids []string
	text, _ := list.(string)
	for line := range strings.Lines(text) {
		id, fields, _ := strings.Cut(strings.TrimPrefix(line, "id="), " ")
		if !strings.Contains(fields, " addr="+s.server.Socket()) && match(fields) {
			ids = append(ids, id)
		}
	}
	if one != nil && len(ids) > 0 {
		ids = []string{ids[one.IntN(len(ids))]}
	}
	for _, id := range ids {
		// An error reply means that the connection is already closed.
		if _, err := s.server.Do("CLIENT", "KILL", "ID", id); err != nil && !isReply(err) {
			return err
		}
	}
	return nil
}

func isReply(err error) bool {
	_, ok := errors.AsType[servertest.ReplyError](err)
	return ok
}

// misconfigure makes saves fail by creating a directory in place of the dump file.
func (s *redisServer) misconfigure() error {
	if err := os.MkdirAll(filepath.Join(s.server.Dir(), "dump.rdb", "x"), 0o700); err != nil {
		return err
	}
	for _, command := range [][]string{{"CONFIG", "SET", "save", "3600 1"}, {"BGSAVE", "SCHEDULE"}} {
		if _, err := s.server.Do(command...); err != nil {
			return err
		}
	}
	for deadline := time.Now().Add(servertest.Patience); s.server.Info("persistence")["rdb_last_bgsave_status"] != "err"; {
		if time.Now().After(deadline) {
			return errors.New("BGSAVE did not fail")
		}
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

func (s *redisServer) reconfigure() error {
	_, err := s.server.Do("CONFIG", "SET", "save", "")
	return errors.Join(err, os.RemoveAll(filepath.Join(s.server.Dir(), "dump.rdb")))
}

// hang starts an endless script and waits until the server replies BUSY.
func (s *redisServer) hang() error {
	conn, err := servertest.Dial(s.server.Socket())
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.Send("EVAL", "while true do end", "0"); err != nil {
		return err
	}
	for deadline := time.Now().Add(servertest.Patience); time.Now().Before(deadline); {
		if _, err := s.server.Do("GET", "x"); err != nil && strings.HasPrefix(err.Error(), "BUSY") {
			return nil
		}
	}
	return errors.New("the server is not busy")
}
