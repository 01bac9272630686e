//go:build unix

package e2e

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/cli"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/config"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// binary is the path of the test executable under the name redlatch.
var binary string

// shared is the server for tests that do not reconfigure or stop it.
var shared *servertest.RedisServer

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "redlatch" {
		os.Exit(cli.Main())
	}
	if filepath.Base(os.Args[0]) == goStep {
		if err := runGoStep(); err != nil {
			log.Fatal(err)
		}
		return
	}
	playRole()
	flag.Parse()
	clearEnvironment()
	servertest.DefaultParallel(8)
	resetIgnoredSignals()
	code, err := withFixtures(func() int {
		return servertest.ForAll(m, func(t testing.TB) {
			database = sync.OnceValue(func() *servertest.PostgresServer { return servertest.Postgres(t) })
			mysqlServer = sync.OnceValue(func() *servertest.MySQLServer { return servertest.MySQL(t, servertest.MySQLConfig{}) })
		})
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

// clearEnvironment hides the developer's configuration from in-process commands. For subprocesses,
// see environ.
func clearEnvironment() {
	for _, entry := range os.Environ() {
		if key, _, _ := strings.Cut(entry, "="); strings.HasPrefix(key, "RED") {
			_ = os.Unsetenv(key)
		}
	}
	_ = os.Setenv("XDG_CONFIG_HOME", "/nowhere")
}

// withFixtures sets up the binary and the shared server for the duration of run.
func withFixtures(run func() int) (code int, err error) {
	dir, err := os.MkdirTemp("", "redlatch-test-")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	self, err := os.Executable()
	if err != nil {
		return 1, err
	}
	program, err := os.ReadFile(self)
	if err != nil {
		return 1, err
	}
	binary = filepath.Join(dir, "redlatch")
	if err := os.WriteFile(binary, program, 0o700); err != nil {
		return 1, err
	}
	if shared, err = servertest.StartRedis(context.Background(), servertest.RedisConfig{}); err != nil {
		return 1, err
	}
	defer shared.Close()
	return run(), nil
}

// resetIgnoredSignals keeps subprocesses from inheriting ignored signals. Under nohup or in a
// background job, redlatch would correctly not forward them. Handling a signal here restores its
// default disposition in children.
func resetIgnoredSignals() {
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT)
	go func() {
		<-end
		os.Exit(1)
	}()
}

// shortWait is a wait that is expected to time out. A store that takes longer to respond counts as
// unavailable.
const shortWait = "5"

// timeoutMessage matches the messages for a store that did not respond in time.
var timeoutMessage = regexp.MustCompile(`no response|timed out|i/o timeout`)

// environ returns a clean environment with the given additions.
func environ(more ...string) []string {
	env := []string{"PATH=" + os.Getenv("PATH"), "HOME=/nowhere", "TZ=UTC", "TMPDIR=" + os.TempDir()}
	if race, ok := os.LookupEnv("GORACE"); ok {
		env = append(env, "GORACE="+race)
	}
	return append(env, more...)
}

// start starts redlatch on the store, using a subprocess only if necessary.
func start(t *testing.T, store string, args ...string) *proc {
	t.Helper()
	if canRunInProcess(store, args) {
		return startInProcess(t, store, args)
	}
	var env []string
	if store != "" {
		env = []string{urlVariable + "=" + store}
	}
	return startEnv(t, environ(env...), args...)
}

// canRunInProcess reports whether a command line starts no process, waits for no signal, and reads
// no variable except the store's. Process startup would otherwise dominate the test time.
func canRunInProcess(store string, args []string) bool {
	if len(args) > 2 && args[0] == "--store" && !strings.HasPrefix(args[1], "env:") {
		store, args = args[1], args[2:]
	}
	told := func(words ...string) bool {
		return slices.ContainsFunc(args, func(arg string) bool { return slices.Contains(words, arg) })
	}
	switch {
	case len(args) == 0, told("--config", "--profile"):
		return false
	case slices.Contains([]string{"help", "version", "completion", "--help"}, args[0]):
		return true
	case store == "":
		return told("--help")
	case args[0] == "acquire":
		return !told("--for-pid", "forever")
	case args[0] == "wait":
		return told("--timeout")
	case args[0] == "once":
		return told("--status", "--reset")
	}
	return slices.Contains([]string{"who", "show", "ls", "is-held", "keys", "renew", "release", "hold", "resign", "break", "audit", "history", "pause", "resume", "doctor", "bench"}, args[0])
}

// startInProcess runs a command line in this process.
func startInProcess(t *testing.T, store string, args []string) *proc {
	p := &proc{t: t, args: args, ended: make(chan struct{})}
	a := cli.NewApp(&p.out, &p.err)
	if store != "" {
		a.Settings = &config.Settings{Values: map[string]config.Setting{config.KeyStore: {Values: []string{store}, Origin: urlVariable}}}
	}
	go func() {
		defer close(p.ended)
		p.exit = cli.Execute(a, args)
	}()
	t.Cleanup(func() { <-p.ended })
	return p
}

func (p *proc) signal(sig os.Signal) {
	p.t.Helper()
	if err := servertest.Signal(p.cmd.Process, sig); err != nil {
		p.t.Fatal(err)
	}
}

// groupGone reports whether a process group is empty except for zombies.
func groupGone(t *testing.T, group int) bool {
	t.Helper()
	list, err := exec.Command("ps", "-A", "-o", "pgid=,stat=").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(list)) {
		if f := strings.Fields(line); len(f) == 2 && f[0] == strconv.Itoa(group) && f[1][0] != 'Z' {
			return false
		}
	}
	return true
}

// redisURL returns the URL of an empty store on the shared server, with the given parameters.
func redisURL(t *testing.T, parameters ...string) string {
	t.Helper()
	prefix := fmt.Sprintf("prefix=t%d:", storeCount.Add(1))
	return shared.URL() + "?" + strings.Join(append([]string{prefix}, parameters...), "&")
}

var storeCount atomic.Int64

// database returns the shared PostgreSQL server, starting it on first use.
var database func() *servertest.PostgresServer

// postgresURL returns the URL of an empty store in its own schema.
func postgresURL(t *testing.T) string {
	t.Helper()
	schema := fmt.Sprintf("t%d", storeCount.Add(1))
	database().Query("CREATE SCHEMA " + schema)
	return database().URL() + "&schema=" + schema
}

// mysqlServer returns the shared MySQL server, starting it on first use.
var mysqlServer func() *servertest.MySQLServer

// mysqlURL returns the URL of an empty store in its own database.
func mysqlURL(*testing.T) string {
	return "mysql://root@" + mysqlServer().Addr() + "/" + mysqlServer().NewDatabase()
}

// proofStores are added only under the proof tag. Their few differences have dedicated tests.
var proofStores = map[string]func(*testing.T) string{}

// pollingProofStores are like proofStores, but a holder learns of a change only when it renews.
var pollingProofStores = map[string]func(*testing.T) string{}

// eachStore runs a test on every store that several processes can share.
func eachStore(t *testing.T, test func(t *testing.T, store string)) {
	eachQueue(t, test)
	t.Run("plain", func(t *testing.T) { t.Parallel(); test(t, redisURL(t, "plain=true")) })
}

// eachQueue runs a test on every store that reports its waiters.
func eachQueue(t *testing.T, test func(t *testing.T, store string)) {
	eachNotifier(t, test)
	for name, url := range pollingProofStores {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t, url(t)) })
	}
}

// eachNotifier runs a test on every store that reports its waiters and notifies its holders.
func eachNotifier(t *testing.T, test func(t *testing.T, store string)) {
	t.Run("redis", func(t *testing.T) { t.Parallel(); test(t, redisURL(t)) })
	t.Run("file", func(t *testing.T) { t.Parallel(); test(t, "file:"+t.TempDir()) })
	for name, url := range proofStores {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t, url(t)) })
	}
}

// suggestion returns the command that redlatch suggests for a store whose URL has no password.
func suggestion(store, subcommand, name string, flags ...string) string {
	return view.Scope{Store: store}.Command(subcommand, name, flags...)
}
