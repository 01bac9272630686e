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
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

func TestSC01AFlushedScriptCacheIsHarmless(t *testing.T) {
	t.Parallel()
	server := stateServer(t)
	a, b := stateProcess(t, server), stateProcess(t, server)
	flush := func() { stateDo(t, server, "SCRIPT", "FLUSH") }
	flush()
	held := stateTake(t, a, "n", redlatch.Options{HoldAtLeast: time.Millisecond})
	flush()
	if err := client.Renew(t.Context(), held, 0); err != nil {
		t.Error(err)
	}
	next := stateAsk(t.Context(), b, "n", redlatch.Options{Confirm: true})
	stateQueued(t, a, "n", 2)
	flush()
	stateUnlock(t, held) // hands over
	got := stateWait(t, next)
	flush()
	if err := client.Renew(t.Context(), got, 0); err != nil {
		t.Error(err)
	}
	flush()
	if _, err := a.Break(t.Context(), "n", redlatch.BreakOptions{Reason: "test"}); err != nil {
		t.Error(err)
	}
	flush()
	stateLeaveBroken(t, got)
	flush()
	stateUnlock(t, stateTake(t, b, "n", redlatch.Options{}))
	if v := stateDo(t, server, "GET", "lock:n"); v != nil {
		t.Errorf("it is still locked: %v", v)
	}
}

// A wrapping hook, as tracing libraries have them: errors come out inside others.
type stateTracer struct {
	mu   sync.Mutex
	errs []error
}

func (s *stateTracer) wrap(cmd redis.Cmder, err error) error {
	if err == nil || errors.Is(err, redis.Nil) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	s.errs = append(s.errs, err)
	return fmt.Errorf("span %s: %w", cmd.Name(), err)
}

func (s *stateTracer) DialHook(next redis.DialHook) redis.DialHook { return next }

func (s *stateTracer) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return s.wrap(cmd, next(ctx, cmd))
	}
}

func (s *stateTracer) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		for _, cmd := range cmds {
			cmd.SetErr(s.wrap(cmd, cmd.Err()))
		}
		return err
	}
}

// stateWrapper is a client of a type that nobody but its author knows.
type stateWrapper struct{ redis.UniversalClient }

func TestSC02AMissingScriptIsNoticedThroughClientWrappers(t *testing.T) {
	t.Parallel()
	server := stateServer(t)
	for name, wrap := range map[string]func(*redis.Client) redis.UniversalClient{
		"hook":            func(c *redis.Client) redis.UniversalClient { c.AddHook(&stateTracer{}); return c },
		"type":            func(c *redis.Client) redis.UniversalClient { return stateWrapper{c} },
		"hook under type": func(c *redis.Client) redis.UniversalClient { c.AddHook(&stateTracer{}); return stateWrapper{c} },
	} {
		t.Run(name, func(t *testing.T) {
			c := redis.NewClient(&redis.Options{Addr: server.Addr()})
			defer c.Close()
			s, err := redisstore.New(wrap(c), redisstore.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			l := stateLocker(t, s, redlatch.Config{})
			flush := func() { stateDo(t, server, "SCRIPT", "FLUSH") }
			flush()
			held := stateTake(t, l, name, redlatch.Options{})
			flush()
			if err := client.Renew(t.Context(), held, 0); err != nil {
				t.Error(err)
			}
			flush()
			stateUnlock(t, held)
		})
	}
}

// stateScripts returns what Redis is sent to run.
func stateScripts(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob("../../redisstore/scripts/*.lua")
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

// Redis 8.8 refuses to say whether a user may do what is no whole command.
func TestScriptsAskForRightsToWholeCommands(t *testing.T) {
	t.Parallel()
	server := stateServer(t)
	asks := regexp.MustCompile(`acl_check_cmd\('([A-Z]+)'([^()]*)\)`)
	for file, text := range stateScripts(t) {
		all := asks.FindAllStringSubmatch(text, -1)
		if n := strings.Count(text, "acl_check_cmd("); n != len(all) {
			t.Errorf("%s: %d of %d questions can be read", file, len(all), n)
		}
		for _, asked := range all {
			words := int64(1 + strings.Count(asked[2], ","))
			arity := stateDo(t, server, "COMMAND", "INFO", asked[1]).([]any)[0].([]any)[1].(int64)
			if words != arity && (arity > 0 || words < -arity) {
				t.Errorf("%s: %s is no whole command: it has %d words, and takes %d", file, asked[0], words, arity)
			}
		}
	}
}

func TestSC04ScriptsUseOldCommandsOnly(t *testing.T) {
	t.Parallel()
	forbidden := regexp.MustCompile(`#!|replicate_commands|set_repl|redis\.(log|sha1hex|setresp|breakpoint)|\bserver\.|loadstring|\bos\.|\bio\.|cjson|cmsgpack|struct\.|\bgoto\b|//`)
	// Commands of Redis 4, and only those: with the keys that the call declares.
	known := strings.Fields("GET MGET SET DEL EXISTS PEXPIRE PTTL TIME ZADD ZREM ZSCORE ZCARD ZRANK ZRANGE ZREMRANGEBYSCORE HGET HSET HDEL HLEN HKEYS HEXISTS HGETALL PUBLISH SPUBLISH PUBSUB SADD SREM")
	call := regexp.MustCompile(`redis\.p?call\(\s*'([A-Z]+)'\s*(?:,\s*([^,)]+))?`)
	declared := regexp.MustCompile(`^(lock|queue|about|last|sealed|stone|shares|index|record|floor_key|KEYS\[[^]]+\]|unpack\((KEYS|locks)|e\.channel|channel|channel \.\. '\.'|news|seals|'NUMSUB'|'SHARDNUMSUB'|)$`)
	asked := regexp.MustCompile(`if not redis\.acl_check_cmd then return|redis\.acl_check_cmd and `)
	assigned := regexp.MustCompile(`(?m)^\s*([a-z_]+)(?:, [a-z_]+)* = `)
	for file, text := range stateScripts(t) {
		if strings.Contains(text, "acl_check_cmd(") && !asked.MatchString(text) {
			t.Errorf("%s uses acl_check_cmd, which Redis 7.0 brought, without asking for it", file)
		}
		// Redis 7 brought sharded channels: only a process that is subscribed to one has one.
		if strings.Count(text, "SPUBLISH") != strings.Count(text, "if sharded(channel) then return redis.pcall('SPUBLISH', channel, message) end") ||
			strings.Count(text, "SHARDNUMSUB") != strings.Count(text, "sharded(channel) and redis.pcall('PUBSUB', 'SHARDNUMSUB', channel) or") {
			t.Errorf("%s uses sharded channels where there may be none", file)
		}
		if found := forbidden.FindString(text); found != "" {
			t.Errorf("%s uses %q", file, found)
		}
		calls := call.FindAllStringSubmatch(text, -1)
		if n := strings.Count(text, "redis.call(") + strings.Count(text, "redis.pcall("); n != len(calls) {
			t.Errorf("%s: %d of %d calls can be read", file, len(calls), n)
		}
		for _, c := range calls {
			if !strings.Contains(" "+strings.Join(known, " ")+" ", " "+c[1]+" ") {
				t.Errorf("%s calls %s", file, c[1])
			}
			if !declared.MatchString(strings.TrimSpace(c[2])) {
				t.Errorf("%s: %s of %q, which is no declared key", file, c[1], c[2])
			}
		}
		for _, a := range assigned.FindAllStringSubmatch(text, -1) {
			texts := stateScripts(t)
			whole := texts["prelude.lua"] + texts["acquire.lua"] + texts["release.lua"] + texts["answer.lua"] + text
			if !regexp.MustCompile(`(?m)(local (\w+, )*|function \w*\([^)]*)\b` + a[1] + `\b`).MatchString(whole) {
				t.Errorf("%s assigns the global %s", file, a[1])
			}
		}
	}
}

// The bound of the report is 300 bytes a try, for a SET. Ours carries seven keys and its
// owner, and a busy machine may send more beside it: what must not be in it is the script.
func TestSC05CallsSendNoScriptTexts(t *testing.T) {
	t.Parallel()
	server := stateServer(t)
	received := func() int {
		n, err := strconv.Atoi(server.Info("stats")["total_net_input_bytes"])
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	script := len(stateScripts(t)["join.lua"]) // which is sent with some others before it
	a, b := stateProcess(t, server), stateProcess(t, server)
	held := stateTake(t, a, "n", redlatch.Options{})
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
		t.Errorf("a try sends %d bytes", each)
	}
	// Those who poll because they can be told nothing.
	deaf := stateLocker(t, stateStore(t, &redis.Options{Addr: server.Addr()}, redisstore.Options{Poll: true}), redlatch.Config{MaxWaiters: manyWaiters})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const waiters = 50
	for range waiters {
		stateAsk(ctx, deaf, "n", redlatch.Options{})
	}
	stateQueued(t, a, "n", 1+waiters)
	stateDo(t, server, "CONFIG", "RESETSTAT")
	var bytes, polls, asked int
	servertest.Eventually(t, stateSoon, "ten polls", func() bool {
		bytes, asked = received(), asked+1 // before the polls are counted: there may be more of them meanwhile, and no bytes without one
		polls = server.CommandStats()["evalsha"]
		return polls >= 10
	})
	const info = 100 // bytes that this test sends itself each time, generously
	if each := (bytes - asked*info) / polls; each > script {
		t.Errorf("a poll of a process with %d waiters sends %d bytes", waiters, each)
	}
	cancel()
	stateUnlock(t, held)
}
