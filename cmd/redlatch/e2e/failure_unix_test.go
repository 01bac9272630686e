//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// Invalid input is rejected before any action, with a hint at the correct form.
func TestWrongInput(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	for _, c := range []struct {
		args    []string
		message string
	}{
		{nil, "Usage:"},
		{[]string{"version", "extra"}, `"extra"`},
		{[]string{"ls", "--limit", "abc"}, `--limit: must be an integer`},
		{[]string{"run", "--chronic=yes", "x", "--", "true"}, `--chronic: must be true or false`},
		{[]string{"run", "--slots", "99999999999", "x", "--", "true"}, `use a number from 1 to`},
		{[]string{"run", "-w", "9999999w", "x", "--", "true"}, "the maximum is 292 years, or forever"},
		{[]string{"run", "-w", "soon", "x", "--", "true"}, "1w or a number of seconds, or forever"},
		{[]string{"run", "--ttl", "forever", "x", "--", "true"}, "--ttl: invalid duration \"forever\""},
		{[]string{"run", "--store", "", "x", "--", "true"}, "--store is empty"},
		{[]string{"who", "--store", "", "x"}, "--store is empty"},
		{[]string{"run", "--namespace", "", "x", "--", "true"}, "--namespace: the value is empty"},
		{[]string{"run", "--profile", "", "x", "--", "true"}, "--profile: the value is empty"},
		{[]string{"run", "--config", "", "x", "--", "true"}, "--config: the value is empty"},
		{[]string{"run", "--store", "file:here", "x", "--", "true"}, "absolute path"},
	} {
		wantContains(t, start(t, store, c.args...).want(codeUsage).err.String(), c.message)
	}
	wantContains(t, startEnv(t, environ(urlVariable+"="), "run", "x", "--", "true").want(codeConfig).err.String(), "is set but empty")
	for _, unused := range []string{"", "nonsense"} {
		startEnv(t, environ(urlVariable+"="+unused), "--store", "file:"+t.TempDir(), "run", "x", "--", "true").want(0)
	}
}

// Plain mode does not require permission to inspect locks.
func TestWaitTimeoutWithoutInspectPermission(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	do(t, server, "ACL SETUSER plain on >word ~lock:* &lock:* +multi +exec +watch +unwatch +get +set +del +exists +pexpire +pttl +time +ping +hello +info")
	store := "redis://plain:word@" + server.Addr() + "?plain=true"
	start(t, store, "acquire", "--ttl", longTTL, "x").want(0)
	start(t, store, "run", "-w", shortWait, "x", "--", "true").want(codeHeld)
}

// limitedServer returns a server that accepts only free more connections.
func limitedServer(t *testing.T, free int) *servertest.RedisServer {
	t.Helper()
	server := servertest.Redis(t, servertest.RedisConfig{})
	only, err := servertest.Dial(server.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { only.Close() })
	if _, err := only.Do("CONFIG", "SET", "maxclients", strconv.Itoa(1+free)); err != nil {
		t.Fatal(err)
	}
	return server
}

// Redis reports its connection limit before the first request, and the client library hides that
// error.
func TestServerAtConnectionLimit(t *testing.T) {
	t.Parallel()
	server := limitedServer(t, 0)
	for _, args := range [][]string{{"run", "--retry-start", "100ms", "x", "--", "true"}, {"who", "x"}} {
		wantContains(t, start(t, server.URL(), args...).want(codeUnavailable).err.String(), "max number of clients reached", "maxclients")
	}
}

// A hint must work for the specific holder and server.
func TestHintsAreApplicable(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	do(t, server, "SET lock:x theirs")
	for _, args := range [][]string{{"break", "--yes", "--reason", "r", "x"}, {"resign", "x"}, {"hold", "--end", "x"}, {"hold", "--extend", "--for", "1m", "x"}} {
		p := start(t, server.URL(), args...)
		p.code()
		wantContains(t, p.err.String(), "theirs", "delete its key manually")
	}
	wantContains(t, start(t, strings.Replace(server.URL(), "redis:", "redis+cluster:", 1), "who", "x").want(codeUnavailable).err.String(), "use redis://")

	p := start(t, server.URL(), "run", "--result-file", "/nowhere/x", "y", "--", "true").want(codeUsage)
	if n := strings.Count(p.err.String(), "/nowhere"); n != 1 {
		t.Errorf("message appears %d times: %q", n, p.err.String())
	}
}

// File store errors must not mention passwords or servers.
func TestFileStoreErrors(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store := "file:" + dir
	start(t, store, "run", "x", "--", "true").want(0)
	for i := range 256 {
		file := filepath.Join(dir, fmt.Sprintf("lock-%02x", i))
		_ = os.Remove(file)
		if err := os.Symlink("/dev/null", file); err != nil {
			t.Fatal(err)
		}
	}
	for args, code := range map[string]int{"run x -- true": codeDenied, "acquire --ttl 1m x": codeDenied, "doctor": codeFailed} {
		p := start(t, store, strings.Fields(args)...).want(code)
		text := p.out.String() + p.err.String()
		wantContains(t, text, "find out who created it")
		if strings.Contains(text, "password") || strings.Contains(text, "server") {
			t.Errorf("%s: %q", args, text)
		}
	}
}

// A nonexistent database is an error in the URL, not an outage.
func TestNonexistentDatabase(t *testing.T) {
	t.Parallel()
	store := redisURL(t, "db=99")
	for _, args := range [][]string{{"run", "x", "--", "true"}, {"who", "x"}, {"acquire", "--ttl", longTTL, "x"}} {
		p := start(t, store, args...).want(codeUsage)
		wantContains(t, p.err.String(), "a database that this server does not have")
	}
}

// Success must imply that the output was written.
func TestUnwritableOutput(t *testing.T) {
	t.Parallel()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	store := redisURL(t)
	for _, args := range [][]string{
		{"version"}, {"--help"}, {"who", "x"}, {"who", "--json", "x"}, {"ls", "--json"}, {"keys", "x"}, {"completion", "bash"}, {"config", "show"},
		{"config", "path"}, {"man"},
	} {
		p := exec.Command(binary, args...)
		p.Env, p.Stdout = environ(urlVariable+"="+store), full
		if _ = p.Run(); p.ProcessState.ExitCode() != codeInternal {
			t.Errorf("%q > /dev/full exited with %d, want %d", args, p.ProcessState.ExitCode(), codeInternal)
		}
	}
}

// Each command reports an unresponsive server in terms that an operator understands.
func TestTimeoutMessages(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	token := strings.TrimSpace(start(t, server.URL(), "acquire", "--ttl", "10m", "x").want(0).out.String())
	server.Stop()
	defer server.Continue()
	var all []*proc
	for _, args := range [][]string{{"renew", "x", token}, {"release", "x", token}, {"break", "--yes", "--now", "--reason", "r", "x"}, {"who", "x"}, {"ls"}, {"is-held", "x"}} {
		all = append(all, start(t, server.URL(), args...))
	}
	for _, p := range all {
		if text := p.want(codeUnavailable).err.String(); !timeoutMessage.MatchString(text) || strings.Contains(text, "context deadline") {
			t.Errorf("%q printed %q, want a plain timeout message", p.args, text)
		}
	}
}
