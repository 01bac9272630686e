//go:build unix

package cases

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// A server without WAIT causes an error only if replica acknowledgements are required.
func TestMG01WaitIsSentOnlyForReplicas(t *testing.T) {
	t.Parallel()
	p := onRedis(t, "--rename-command", "WAIT", "")
	mustUnlock(t, mustLock(t, p.process(t, "a"), "mg01", redlatch.Options{}))

	strict := newRedisStore(t, &redis.Options{Addr: p.server.Addr(), MaxRetries: -1}, redisstore.Options{Replicas: 1})
	_, err := locker(t, strict, redlatch.Config{}).TryLock(t.Context(), "mg01", redlatch.Options{})
	mustBe(t, err, redlatch.ErrUnsupported)
	if err == nil || !strings.Contains(err.Error(), "unknown command 'wait'") {
		t.Errorf("%v", err)
	}
	eventually(t, "nothing to be left", func() bool { return p.value(t, "mg01") == "" })
}

var (
	ofScript = regexp.MustCompile(` lua\] (.*)$`)
	ofClient = regexp.MustCompile(`^\S+ \[\d+ (?:unix|127)[^\]]*\] (.*)$`)
	words    = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
)

// Scripts must declare every key that they access, because some servers rely on the declaration.
func TestMG02ScriptsTouchOnlyDeclaredKeys(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	m := watch(t, p.server)
	a, b := p.process(t, "a"), p.process(t, "b")
	for range 20 { // enough to reach the batch scripts
		mustUnlock(t, mustLock(t, a, "mg02", redlatch.Options{TTL: long}))
	}
	held := mustLock(t, a, "mg02", redlatch.Options{TTL: long})
	got := make(chan *redlatch.Held, 1)
	go func() { got <- mustLock(t, b, "mg02", redlatch.Options{TTL: long, Confirm: true}) }()
	queued(t, a, "mg02", 1)
	if err := client.Renew(t.Context(), held, long); err != nil {
		t.Error(err)
	}
	mustUnlock(t, held)
	held = <-got
	if err := held.Seal(time.Second, "done"); err != nil {
		t.Error(err)
	}
	if _, err := a.Inspect(t.Context(), "mg02"); err != nil {
		t.Error(err)
	}
	for _, err := range a.Names(t.Context(), "") {
		if err != nil {
			t.Error(err)
		}
	}
	if err := a.Unseal(t.Context(), "mg02"); err != nil {
		t.Log(err)
	}

	var keys []string // declared by the current script
	checked := 0
	for _, line := range m.seen() {
		if call := ofScript.FindStringSubmatch(line); call != nil {
			args := unquoted(call[1])
			if len(args) < 2 || slices.Contains([]string{"TIME", "PUBLISH", "SPUBLISH", "PUBSUB"}, strings.ToUpper(args[0])) {
				continue
			}
			checked++
			touched := args[1:2]
			if c := strings.ToUpper(args[0]); c == "DEL" || c == "UNLINK" || c == "EXISTS" || c == "MGET" {
				touched = args[1:]
			}
			for _, key := range touched {
				if !slices.Contains(keys, key) {
					t.Errorf("%s touches %q; the script was called with %q", args[0], key, keys)
				}
			}
			continue
		}
		call := ofClient.FindStringSubmatch(line)
		if call == nil {
			continue
		}
		if args := unquoted(call[1]); len(args) > 2 && strings.HasPrefix(strings.ToUpper(args[0]), "EVAL") {
			n, err := strconv.Atoi(args[2])
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			keys = args[3 : 3+n]
		}
	}
	if checked < 20 {
		t.Errorf("%d calls inside scripts were seen", checked)
	}
}

func unquoted(text string) []string {
	var args []string
	for _, w := range words.FindAllString(text, -1) {
		arg, err := strconv.Unquote(w)
		if err != nil {
			arg = w
		}
		args = append(args, arg)
	}
	return args
}

// Behind a proxy that rejects SELECT, database 0 works, and other databases do not fall back to it.
func TestMG05SelectIsSentOnlyForOtherDatabases(t *testing.T) {
	t.Parallel()
	p := onRedis(t, "--rename-command", "SELECT", "")
	mustUnlock(t, mustLock(t, p.process(t, "a"), "mg05", redlatch.Options{}))
	third := locker(t, redisAt(t, &redis.Options{Addr: p.server.Addr(), DB: 3, MaxRetries: -1}), redlatch.Config{})
	_, err := third.TryLock(t.Context(), "mg05", redlatch.Options{})
	if err == nil || !strings.Contains(err.Error(), "select") {
		t.Errorf("database 3: %v", err)
	}
	if v := p.value(t, "mg05"); v != "" {
		t.Errorf("the lock was written to database 0: %s", v)
	}
}
