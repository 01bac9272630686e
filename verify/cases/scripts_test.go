//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// A tracingHook records and wraps errors, as tracing libraries do.
type tracingHook struct {
	mu   sync.Mutex
	errs []error
}

func (s *tracingHook) wrap(cmd redis.Cmder, err error) error {
	if err == nil || errors.Is(err, redis.Nil) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	s.errs = append(s.errs, err)
	return fmt.Errorf("span %s: %w", cmd.Name(), err)
}

func (s *tracingHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (s *tracingHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return s.wrap(cmd, next(ctx, cmd))
	}
}

func (s *tracingHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		for _, cmd := range cmds {
			cmd.SetErr(s.wrap(cmd, cmd.Err()))
		}
		return err
	}
}

// A clientWrapper is a client of a type that redisstore does not know.
type clientWrapper struct{ redis.UniversalClient }

func TestSC02MissingScriptIsNoticedThroughClientWrappers(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	for name, wrap := range map[string]func(*redis.Client) redis.UniversalClient{
		"hook":            func(c *redis.Client) redis.UniversalClient { c.AddHook(&tracingHook{}); return c },
		"type":            func(c *redis.Client) redis.UniversalClient { return clientWrapper{c} },
		"hook under type": func(c *redis.Client) redis.UniversalClient { c.AddHook(&tracingHook{}); return clientWrapper{c} },
	} {
		t.Run(name, func(t *testing.T) {
			c := redis.NewClient(&redis.Options{Addr: server.Addr()})
			defer c.Close()
			s, err := redisstore.New(wrap(c), redisstore.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			l := locker(t, s, redlatch.Config{})
			flush := func() { servertest.MustDo(t, server, "SCRIPT", "FLUSH") }
			flush()
			held := mustLock(t, l, name, redlatch.Options{})
			flush()
			if err := client.Renew(t.Context(), held, 0); err != nil {
				t.Error(err)
			}
			flush()
			mustUnlock(t, held)
		})
	}
}

// scriptSources returns the Lua scripts by file name, without comments.
func scriptSources(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob("../../redisstore/internal/protocol/scripts/*.lua")
	if err != nil || len(files) < 5 {
		t.Fatalf("%d scripts, %v", len(files), err)
	}
	texts := make(map[string]string)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		texts[filepath.Base(file)] = regexp.MustCompile(`--[^\n]*`).ReplaceAllString(string(text), "")
	}
	return texts
}

// Redis 8.8 rejects a permission check for a command with the wrong number of arguments.
func TestScriptPermissionChecksHaveValidArity(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	checks := regexp.MustCompile(`acl_check_cmd\('([A-Z]+)'([^()]*)\)`)
	for file, text := range scriptSources(t) {
		all := checks.FindAllStringSubmatch(text, -1)
		if n := strings.Count(text, "acl_check_cmd("); n != len(all) {
			t.Errorf("%s: parsed only %d of %d permission checks", file, len(all), n)
		}
		for _, asked := range all {
			words := int64(1 + strings.Count(asked[2], ","))
			arity := servertest.MustDo(t, server, "COMMAND", "INFO", asked[1]).([]any)[0].([]any)[1].(int64)
			if words != arity && (arity > 0 || words < -arity) {
				t.Errorf("%s: %s has %d arguments, but the command's arity is %d", file, asked[0], words, arity)
			}
		}
	}
}

func TestSC04ScriptsUseOldCommandsOnly(t *testing.T) {
	t.Parallel()
	forbidden := regexp.MustCompile(`#!|replicate_commands|set_repl|redis\.(log|sha1hex|setresp|breakpoint)|\bserver\.|loadstring|\bos\.|\bio\.|cjson|cmsgpack|struct\.|\bgoto\b|//`)
	// Scripts may use only Redis 4 commands, on declared keys.
	known := strings.Fields("GET MGET SET DEL EXISTS PEXPIRE PTTL TIME ZADD ZREM ZSCORE ZCARD ZRANK ZRANGE ZREMRANGEBYSCORE HGET HSET HDEL HLEN HKEYS HEXISTS HGETALL PUBLISH SPUBLISH PUBSUB SADD SREM")
	call := regexp.MustCompile(`redis\.p?call\(\s*'([A-Z]+)'\s*(?:,\s*([^,)]+))?`)
	declared := regexp.MustCompile(`^(lock|queue|details|last|sealed|tombstone|shares|index|record|floor_key|KEYS\[[^]]+\]|unpack\((KEYS|locks)|e\.channel|channel|channel \.\. '\.'|break_channel|seals|'NUMSUB'|'SHARDNUMSUB'|)$`)
	asked := regexp.MustCompile(`if not redis\.acl_check_cmd then return|redis\.acl_check_cmd and `)
	assigned := regexp.MustCompile(`(?m)^\s*([a-z_]+)(?:, [a-z_]+)* = `)
	for file, text := range scriptSources(t) {
		if strings.Contains(text, "acl_check_cmd(") && !asked.MatchString(text) {
			t.Errorf("%s uses acl_check_cmd (Redis 7.0) without checking that it exists", file)
		}
		// Sharded channels need Redis 7, and may be used only for a process that subscribed to one.
		if strings.Count(text, "SPUBLISH") != strings.Count(text, "if sharded(channel) then return redis.pcall('SPUBLISH', channel, message) end") ||
			strings.Count(text, "SHARDNUMSUB") != strings.Count(text, "sharded(channel) and redis.pcall('PUBSUB', 'SHARDNUMSUB', channel) or") {
			t.Errorf("%s uses sharded channels unconditionally", file)
		}
		if found := forbidden.FindString(text); found != "" {
			t.Errorf("%s uses %q", file, found)
		}
		calls := call.FindAllStringSubmatch(text, -1)
		if n := strings.Count(text, "redis.call(") + strings.Count(text, "redis.pcall("); n != len(calls) {
			t.Errorf("%s: parsed only %d of %d calls", file, len(calls), n)
		}
		for _, c := range calls {
			if !strings.Contains(" "+strings.Join(known, " ")+" ", " "+c[1]+" ") {
				t.Errorf("%s calls %s", file, c[1])
			}
			if !declared.MatchString(strings.TrimSpace(c[2])) {
				t.Errorf("%s: %s uses the undeclared key %q", file, c[1], c[2])
			}
		}
		for _, a := range assigned.FindAllStringSubmatch(text, -1) {
			texts := scriptSources(t)
			whole := texts["prelude.lua"] + texts["acquire.lua"] + texts["release.lua"] + texts["response.lua"] + text
			if !regexp.MustCompile(`(?m)(local (\w+, )*|function \w*\([^)]*)\b` + a[1] + `\b`).MatchString(whole) {
				t.Errorf("%s assigns the global %s", file, a[1])
			}
		}
	}
}

// The report's limit is 300 bytes per attempt, for a plain SET. An attempt here includes several
// keys and the owner, so the test checks only that the script text is not sent.
func TestSC05CallsSendNoScriptTexts(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	received := func() int {
		n, err := strconv.Atoi(server.Info("stats")["total_net_input_bytes"])
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	script := len(scriptSources(t)["join.lua"]) // a lower bound: the full script includes other files
	a, b := defaultLocker(t, server), defaultLocker(t, server)
	held := mustLock(t, a, "n", redlatch.Options{})
	try := func() {
		if _, err := b.TryLock(t.Context(), "n", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
			t.Fatal(err)
		}
	}
	try()
	const tries = 50
	before := received()
	for range tries {
		try()
	}
	if each := (received() - before) / tries; each > script {
		t.Errorf("an attempt sends %d bytes", each)
	}
	// Waiters that poll because they get no notifications.
	poller := locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr()}, redisstore.Options{Poll: true}), redlatch.Config{MaxWaiters: manyWaiters})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const waiters = 50
	for range waiters {
		lockAsync(ctx, poller, "n", redlatch.Options{})
	}
	awaitClaims(t, a, "n", 1+waiters)
	servertest.MustDo(t, server, "CONFIG", "RESETSTAT")
	var bytes, polls, asked int
	servertest.Eventually(t, testTimeout, "ten polls", func() bool {
		bytes, asked = received(), asked+1 // read before the polls are counted, so that the count covers all bytes
		polls = server.CommandStats()["evalsha"]
		return polls >= 10
	})
	const info = 100 // upper bound on the bytes of the test's own INFO calls
	if each := (bytes - asked*info) / polls; each > script {
		t.Errorf("a poll of a process with %d waiters sends %d bytes", waiters, each)
	}
	cancel()
	mustUnlock(t, held)
}
