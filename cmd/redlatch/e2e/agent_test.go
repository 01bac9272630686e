//go:build linux || darwin

package e2e

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// agentConn is a connection to redlatch agent.
type agentConn struct {
	*net.UnixConn

	t     *testing.T
	lines *bufio.Reader
}

// newAgentConn returns a connection and the agent's end of it.
func newAgentConn(t *testing.T) (*agentConn, *os.File) {
	t.Helper()
	syscall.ForkLock.RLock() // a parallel test's child must not inherit the sockets
	defer syscall.ForkLock.RUnlock()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	syscall.CloseOnExec(fds[1])
	local, remote := os.NewFile(uintptr(fds[0]), "client"), os.NewFile(uintptr(fds[1]), "agent")
	defer local.Close()
	socket, err := net.FileConn(local)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close(); remote.Close() })
	return &agentConn{socket.(*net.UnixConn), t, bufio.NewReader(socket)}, remote
}

func startAgent(t *testing.T, env ...string) (*agentConn, *exec.Cmd) {
	t.Helper()
	c, remote := newAgentConn(t)
	defer remote.Close()
	cmd := exec.Command(binary, "agent")
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = remote, remote, os.Stderr, environ(env...)
	startUntilCleanup(t, cmd)
	return c, cmd
}

func startUntilCleanup(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}

// connect adds a connection to the agent.
func (c *agentConn) connect() *agentConn {
	c.t.Helper()
	added, remote := newAgentConn(c.t)
	if _, _, err := c.WriteMsgUnix([]byte("\n"), syscall.UnixRights(int(remote.Fd())), nil); err != nil {
		c.t.Fatal(err)
	}
	return added
}

// expect reads a response and checks that it contains every part.
func (c *agentConn) expect(parts ...string) string {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(2 * waitTimeout))
	line, err := c.lines.ReadString('\n')
	if err != nil {
		c.t.Fatalf("no response with %q: %v", parts, err)
	}
	wantContains(c.t, line, parts...)
	return line
}

func (c *agentConn) send(format string, args ...any) *agentConn {
	fmt.Fprintf(c, format+"\n", args...)
	return c
}

func TestAgentConnectionsAreIndependent(t *testing.T) {
	t.Parallel()
	c, _ := startAgent(t)
	c.send(`{"id":1,"op":"hello","protocol":1,"store":"mem:"}`).expect(`"version"`)
	holder, crowd := c.connect(), c.connect()
	holder.send(`{"id":2,"op":"acquire","name":"x","ttl_ms":600000}`).expect(`"valid_ms"`)
	for i := range 5000 { // the unread errors fill the socket
		crowd.send(`{"id":%d,"op":"acquire","name":"x","ttl_ms":600000}`+"\nnonsense", 100+i)
	}
	c.send(`{"id":3,"op":"check","hold":2}`).expect(`"valid_ms"`)
	c.send(`{"id":4,"op":"acquire","name":"x"}`)
	_, _ = holder.CloseWrite(), crowd.CloseWrite()
	c.expect(`"id":4`, `"valid_ms"`)
}

func TestAgentRejectsConnectionSettingsThatItCannotApply(t *testing.T) {
	t.Parallel()
	c, _ := startAgent(t)
	for _, test := range []struct{ fields, want string }{
		{`"connection":{}`, "require store"},
		{`"isolated":{}`, "require store"},
		{`"store":"mem:","connection":{}`, "single Redis URL"},
		{`"store":"mem:","isolated":{}`, "single Redis URL"},
		{`"store":"redis://a.invalid redis://b.invalid redis://c.invalid","connection":{}`, "single Redis URL"},
		{`"store":"redis://a.invalid","connection":{},"isolated":{}`, "cannot be combined"},
		{`"store":"redis+sentinel://a.invalid/main","connection":{"sentinel_tls":{}}`, "with TLS"},
		{`"store":"rediss+sentinel://a.invalid/main","connection":{"sentinel_tls":{"tls_ca_data":"x"}}`, "no certificate"},
	} {
		c.send(`{"id":1,"op":"hello","protocol":1,%s}`, test.fields).expect(`"invalid"`, test.want)
	}
}

// Some runtimes create nonblocking pipes.
func TestAgentReadsANonblockingPipe(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	fd, err := unix.FcntlInt(r.Fd(), unix.F_DUPFD_CLOEXEC, 0) // exec would make r itself blocking
	if err != nil || unix.SetNonblock(fd, true) != nil {
		t.Fatal("cannot create a nonblocking pipe:", err)
	}
	stdin := os.NewFile(uintptr(fd), "stdin")
	defer stdin.Close()
	c, stdout := newAgentConn(t)
	cmd := exec.Command(binary, "agent")
	cmd.Stdin, cmd.Stdout, cmd.Env = stdin, stdout, environ()
	startUntilCleanup(t, cmd)
	stdout.Close()
	fmt.Fprintln(w, `{"id":1,"op":"hello","protocol":1,"store":"mem:"}`)
	c.expect(`"version"`)
	fmt.Fprintln(w, `{"id":2,"op":"ping"}`)
	c.expect(`{"id":2}`)
}

func TestAgentIgnoresSignals(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	c, agent := startAgent(t, urlVariable+"="+store)
	c.send(`{"id":1,"op":"hello","protocol":1}`).expect(`"version"`)
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		_ = agent.Process.Signal(sig)
	}
	c.send(`{"id":2,"op":"acquire","name":"x","ttl_ms":600000}`).expect(`"valid_ms"`)
	c.Close()
	if err := agent.Wait(); err != nil {
		t.Errorf("the agent ended with %v", err)
	}
	start(t, store, "is-held", "x").want(codeFree)
}

func TestAgentWatchesAndKillsItsClient(t *testing.T) {
	t.Parallel()
	store, client := redisURL(t), exec.Command("sleep", "600")
	startUntilCleanup(t, client)
	c, agent := startAgent(t)
	c.send(`{"id":1,"op":"hello","protocol":1,"store":%q,"pid":%d}`, store, client.Process.Pid).expect(`"version"`)
	c.send(`{"id":2,"op":"acquire","name":"x","ttl_ms":600000}`).expect(`"valid_ms"`)
	c.send(`{"id":3,"op":"acquire","name":"x","ttl_ms":600000}`)
	for _, sig := range []os.Signal{syscall.SIGCONT, syscall.SIGSTOP, syscall.SIGCONT} {
		_ = client.Process.Signal(sig)
		servertest.Eventually(t, waitTimeout, "the queue to reflect "+sig.String(), func() bool {
			return strings.Contains(c.send(`{"id":4,"op":"who","name":"x"}`).expect(), `"waiters":[]`) == (sig == syscall.SIGSTOP)
		})
	}
	c.send(`{"id":5,"op":"acquire","name":"y","ttl_ms":600000,"kill":true}`).expect(`"valid_ms"`)
	start(t, store, "break", "--yes", "--reason", "stuck", "y").want(0)
	c.send(`{"id":6,"op":"renew","hold":5}`) // in case the notification is missed
	wantContains(t, fmt.Sprint(client.Wait()), "killed")
	if err := agent.Wait(); err != nil {
		t.Errorf("the agent ended with %v", err)
	}
	start(t, store, "is-held", "x").want(codeFree)
}

func TestAgentLifelineOutlivesIt(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	c, agent := startAgent(t)
	c.send(`{"id":1,"op":"hello","protocol":1,"store":%q,"namespace":"ns","lifeline":true}`, store)
	control := make([]byte, syscall.CmsgSpace(4))
	_, n, _, _, err := c.ReadMsgUnix(make([]byte, 1), control)
	messages, _ := syscall.ParseSocketControlMessage(control[:n])
	if err != nil || len(messages) != 1 {
		t.Fatalf("%d control messages, error %v", len(messages), err)
	}
	lifeline, _ := syscall.ParseUnixRights(&messages[0])
	c.expect(`"lifeline":true`)
	c.send(`{"id":2,"op":"acquire","name":"x","ttl_ms":600000}`).expect(`"valid_ms"`)
	_, _ = agent.Process.Kill(), agent.Wait()
	start(t, store, "acquire", "--ttl", longTTL, "ns/x").want(codeHeld)
	_ = syscall.Close(lifeline[0])
	start(t, store, "acquire", "--ttl", longTTL, "-w", waitTimeout.String(), "ns/x").want(0)
}

func TestAgentSharesConfigurationAndRecords(t *testing.T) {
	t.Parallel()
	store, file := redisURL(t, "ttl=7m"), filepath.Join(t.TempDir(), "config.toml")
	settings := fmt.Sprintf("store = %q\nnamespace = 'ns'\n[defaults]\nowner = 'ci'\nwait = 0\n[locks.'a/*']\nttl = '9m'\nlabel = ['k=v']\n", store)
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	c, _ := startAgent(t)
	c.send(`{"id":1,"op":"hello","protocol":1,"store":""}`).expect(`"invalid"`)
	c.send(`{"id":1,"op":"hello","protocol":1,"config":%q,"profile":"none"}`, file).expect(`"config"`)
	c.send(`{"id":1,"op":"hello","protocol":1,"config":%q,"program":"job.py"}`, file).expect(`"namespace":"ns"`)
	c.send(`{"id":2,"op":"acquire","name":"a/x"}`).expect(`"ttl_ms":540000`)
	c.send(`{"id":3,"op":"acquire","name":"a/x"}`).expect(`"held"`, `"owner":"ci"`, `"command":"job.py"`, `"k":"v"`)

	c.send(`{"id":4,"op":"once","name":"job","slot":"s","keep_ms":3600000}`).expect(`"ttl_ms":420000`)
	c.send(`{"id":5,"op":"release","hold":4,"failed":true,"value":"disk full"}`).expect(`{"id":5}`)
	wantContains(t, start(t, store, "once", "--slot", "s", "--status", "ns/job").want(0).out.String(), "disk full")
	start(t, store, "once", "--slot", "s", "--keep", "30d", "ns/job", "--", "true").want(0)
	c.send(`{"id":6,"op":"once","name":"job","slot":"s","keep_ms":3600000}`).expect(`"done"`)
}

func TestAgentSharesPausesAndHistory(t *testing.T) {
	t.Parallel()
	store, file := redisURL(t, "ttl="+longTTL), filepath.Join(t.TempDir(), "config.toml")
	const settings = "[locks.recorded]\nhistory = true\n[locks.expected]\nhistory = false\nexpect = '25h'\n"
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	c, _ := startAgent(t)
	c.send(`{"id":1,"op":"hello","protocol":1,"store":%q,"config":%q}`, store, file).expect(`"version"`)
	for _, name := range []string{"recorded", "expected", "plain"} {
		c.send(`{"id":2,"op":"acquire","name":%q}`, name).expect(`"valid_ms"`)
		c.send(`{"id":3,"op":"release","hold":2}`).expect(`{"id":3}`)
	}
	history := start(t, store, "history", "--json").want(0).out.String()
	wantContains(t, history, `"recorded"`, `"expected"`, `"expect_ms":90000000`)
	if strings.Contains(history, `"plain"`) {
		t.Errorf("a lock without history was recorded: %s", history)
	}

	start(t, store, "pause", "plain", "--for", "1h", "--reason", "upgrade").want(0)
	c.send(`{"id":4,"op":"who","name":"plain"}`).expect(`"pause":{`, `"reason":"upgrade"`)
}

func TestAgentWaitsForTheStoreAsConfigured(t *testing.T) {
	t.Parallel()
	server, file := servertest.Redis(t, servertest.RedisConfig{}), filepath.Join(t.TempDir(), "config.toml")
	const settings = "[defaults]\nttl = '10m'\nretry_start = 0\n[locks.a]\nretry_start = '10m'\n[locks.b]\non_unavailable = 'wait'\n"
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	server.Kill()
	c, _ := startAgent(t)
	c.send(`{"id":1,"op":"hello","protocol":1,"store":%q,"config":%q}`, server.URL(), file).expect(`"version"`)
	c.send(`{"id":2,"op":"acquire","name":"a"}`).send(`{"id":3,"op":"acquire","name":"b"}`)
	c.send(`{"id":4,"op":"acquire","name":"c"}`).expect(`"id":4`, `"unavailable"`)
	server.Restart()
	c.expect(`"valid_ms"`)
	c.expect(`"valid_ms"`)
}

func TestAgentHidesPasswords(t *testing.T) {
	t.Parallel()
	const hello = `{"id":1,"op":"hello","protocol":1,"store":%q}`
	store := strings.Replace(redisURL(t), "://", "://nobody:hunter2@", 1)
	c, _ := startAgent(t)
	responses := c.send(hello, store+"&unknown=1").expect(`"invalid"`) +
		c.send(hello, store).expect(`"version"`) +
		c.send(`{"id":2,"op":"acquire","name":"x"}`).expect(`"error"`)
	if strings.Contains(responses, "hunter2") || strings.Contains(responses, "warnings") {
		t.Errorf("unexpected password or warning in %s", responses)
	}
}

func TestAgentNodeClient(t *testing.T) {
	t.Parallel()
	cmd := exec.Command("node", "../../../examples/node/test.mjs")
	cmd.Env = environ(urlVariable+"="+redisURL(t, "ttl="+longTTL), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "balance: 100\n" {
		t.Errorf("error %v, output:\n%s", err, out)
	}
}
