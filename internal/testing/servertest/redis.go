//go:build unix

package servertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// startTimeout is long because a server can take a minute to start on a busy machine.
const startTimeout = 3 * Patience

// A RedisConfig configures a Redis server. The zero value is a server without persistence.
type RedisConfig struct {
	Args         []string // extra flags, such as "--maxmemory", "1mb"
	Lines        []string // extra configuration lines; flags take precedence
	Password     string   // optional password of the default user
	TLS          bool     // require TLS and a client certificate
	Clock        bool     // make the wall clock adjustable; see ClockAhead
	Remembers    bool     // sync every write and add a persistence marker, so the server can vote in a quorum immediately
	WhileLoading bool     // treat a LOADING reply as ready

	// ExtraTLS, if not nil, adds a TLS port (see TLSAddr) that requires no client certificate.
	ExtraTLS *Certs

	// Partitionable puts the server behind a Link, for BlockFrom. It needs Linux.
	Partitionable bool

	sentinel bool // run as a sentinel
	cluster  bool // run as a cluster node
}

// A RedisServer is a running redis-server. It is safe for concurrent use. On failure, methods
// without an error result fail the test, or exit the program if the server came from StartRedis, so
// that a failed fault injection is never ignored.
type RedisServer struct {
	config RedisConfig
	dir    string
	host   string  // the address on which the process listens
	links  []*Link // from ClientHost to host, with RedisConfig.Partitionable
	port   int
	bus    int // cluster bus port
	secure int // the port for ExtraTLS
	certs  Certs
	env    []string // extra environment variables
	group  *Group
	fail   func(error)

	mu      sync.Mutex
	process *process
}

// Redis starts a server that runs until the test ends.
func Redis(t testing.TB, config RedisConfig) *RedisServer {
	t.Helper()
	s, err := StartRedis(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	bindToTest(t, s)
	return s
}

// bindToTest makes the servers report errors to t, and closes them when the test ends.
func bindToTest(t testing.TB, servers ...*RedisServer) (fail func(error)) {
	fail = func(err error) {
		t.Helper()
		t.Fatal(err)
	}
	for _, s := range servers {
		s.fail = fail
	}
	t.Cleanup(func() {
		for _, s := range servers {
			if t.Failed() {
				t.Logf("log tail of redis-server at %s:\n%s", s.Addr(), s.logTail())
			}
			s.Close()
		}
	})
	return fail
}

// StartRedis starts a server that runs until Close or process exit. ctx applies only to startup.
func StartRedis(ctx context.Context, config RedisConfig) (*RedisServer, error) {
	if _, err := exec.LookPath("redis-server"); err != nil {
		return nil, errors.New("redis-server is not installed: run `make deps`")
	}
	// t.TempDir can be too long for a socket path.
	dir, err := os.MkdirTemp(tempRoot(), "redlatch")
	if err != nil {
		return nil, err
	}
	s := &RedisServer{config: config, dir: dir, host: ClientHost, fail: exit}
	if config.Partitionable {
		s.host = newHost()
	}
	if err := s.prepare(); err != nil {
		os.RemoveAll(dir)
		return nil, err
	}
	// Retry if another process binds the port first.
	for range 10 {
		if s.port, err = freePort(); err != nil {
			break
		}
		if s.bus, err = freePort(); err != nil {
			break
		}
		if config.ExtraTLS != nil {
			if s.secure, err = freePort(); err != nil {
				break
			}
		}
		if err = s.start(ctx); !errors.Is(err, errPortTaken) {
			break
		}
	}
	if err == nil && config.Partitionable {
		err = s.startLinks()
	}
	if err == nil && config.Remembers {
		_, err = s.Do("SET", "lock:{\x04names}r", "an earlier run", "EX", "3600") // redisstore's persistence marker, with the default prefix
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *RedisServer) prepare() (err error) {
	if s.config.TLS {
		if s.certs, err = WriteCerts(s.dir); err != nil {
			return err
		}
	}
	if s.config.Clock {
		if err = s.installClock(); err != nil {
			return err
		}
	}
	if err = os.WriteFile(s.file("redis.conf"), []byte(strings.Join(s.config.Lines, "\n")+"\n"), 0o600); err != nil {
		return err
	}
	s.group, err = NewGroup(s.dir)
	return err
}

// Addr is the host:port that clients connect to.
func (s *RedisServer) Addr() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(s.port)) }

// TLSAddr returns the address for RedisConfig.ExtraTLS, as localhost:port.
func (s *RedisServer) TLSAddr() string { return fmt.Sprint("localhost:", s.secure) }

// Socket returns the path of the server's Unix socket.
func (s *RedisServer) Socket() string { return s.file("redis.sock") }

// Dir is the server's working directory, where it keeps its files.
func (s *RedisServer) Dir() string { return s.dir }

// Certs returns the certificates for RedisConfig.TLS.
func (s *RedisServer) Certs() Certs { return s.certs }

// URL returns the connection URL, including any password.
func (s *RedisServer) URL() string {
	u := url.URL{Scheme: "redis", Host: s.Addr()}
	if s.config.TLS {
		u.Scheme = "rediss"
	}
	if s.config.Password != "" {
		u.User = url.UserPassword("", s.config.Password)
	}
	return u.String()
}

// Do sends a command on a new connection and returns the reply like Conn.Receive. It uses the Unix
// socket, which bypasses network faults.
func (s *RedisServer) Do(args ...string) (any, error) {
	conn, err := Dial(s.Socket())
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if s.config.Password != "" {
		if _, err := conn.Do("AUTH", s.config.Password); err != nil {
			return nil, err
		}
	}
	return conn.Do(args...)
}

// Info returns the fields of one section of INFO.
func (s *RedisServer) Info(section string) map[string]string {
	fields, err := s.info(section)
	if err != nil {
		s.fail(err)
	}
	return fields
}

func (s *RedisServer) info(section string) (map[string]string, error) {
	reply, err := s.Do("INFO", section)
	if err != nil {
		return nil, fmt.Errorf("INFO %s: %w", section, err)
	}
	text, _ := reply.(string)
	fields := make(map[string]string)
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[key] = value
		}
	}
	return fields, nil
}

// CommandStats returns call counts since startup or CONFIG RESETSTAT, keyed by lowercase name
// ("set", "config|get"). They include calls from scripts and this package's PING and INFO.
func (s *RedisServer) CommandStats() map[string]int {
	calls := make(map[string]int)
	for key, value := range s.Info("commandstats") {
		name, isCommand := strings.CutPrefix(key, "cmdstat_")
		count, _, _ := strings.Cut(strings.TrimPrefix(value, "calls="), ",")
		if n, err := strconv.Atoi(count); err == nil && isCommand {
			calls[name] = n
		}
	}
	return calls
}

// Stop suspends the server with SIGSTOP. Connections stay open, and their requests execute after
// Continue.
func (s *RedisServer) Stop() { s.signal(syscall.SIGSTOP) }

// Continue ends a Stop.
func (s *RedisServer) Continue() { s.signal(syscall.SIGCONT) }

// Kill sends SIGKILL if the server is running and waits for it to exit.
func (s *RedisServer) Kill() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.process.kill()
}

// Shutdown stops the server gracefully and waits for it to exit.
func (s *RedisServer) Shutdown() {
	s.mu.Lock()
	defer s.mu.Unlock()

	_ = s.process.signal(syscall.SIGTERM) // it may have exited already
	select {
	case <-s.process.exited:
	case <-time.After(startTimeout):
		s.process.kill()
		s.fail(fmt.Errorf("redis-server at %s did not shut down within %v and was killed; log tail:\n%s", s.Addr(), startTimeout, s.logTail()))
	}
}

// Restart kills the server if it is running and starts it with the same port and directory. args
// are extra flags.
func (s *RedisServer) Restart(args ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.process.kill()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	err := s.start(ctx, args...)
	for errors.Is(err, errPortTaken) && ctx.Err() == nil {
		// An outgoing connection may be using the port briefly.
		time.Sleep(50 * time.Millisecond)
		err = s.start(ctx, args...)
	}
	if err != nil {
		s.fail(err)
	}
}

// Close kills the server and removes its directory. A second Close does nothing.
func (s *RedisServer) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.process != nil {
		s.process.kill()
	}
	for _, link := range s.links {
		link.close()
	}
	if s.group != nil {
		s.group.End()
		s.group = nil // the group ID may be reused
	}
	os.RemoveAll(s.dir)
}

func (s *RedisServer) signal(sig syscall.Signal) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if err := s.process.signal(sig); err != nil {
		s.fail(fmt.Errorf("redis-server at %s: %w", s.Addr(), err))
	}
}

var errPortTaken = errors.New("the port is taken")

// start starts the server and waits until it responds. It polls the Unix socket, because another
// server could be listening on the port.
func (s *RedisServer) start(ctx context.Context, more ...string) error {
	output, err := os.OpenFile(s.file("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer output.Close()
	before, err := output.Stat()
	if err != nil {
		return err
	}
	p, err := s.group.start(output, s.dir, s.env, "redis-server", slices.Concat(s.args(), s.partitionArgs(), more)...)
	if err != nil {
		return err
	}
	s.process = p
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		if err = s.ping(); err == nil {
			return nil
		}
		select {
		case <-p.exited:
			log, _ := os.ReadFile(s.file("log"))
			logged := string(log[before.Size():])
			if strings.Contains(logged, "Address already in use") {
				return errPortTaken
			}
			return fmt.Errorf("redis-server failed to start:\n%s", logged)
		case <-ctx.Done():
			p.kill()
			return fmt.Errorf("redis-server at %s is not ready: %w (last error: %w); log tail:\n%s", s.Addr(), context.Cause(ctx), err, s.logTail())
		case <-time.After(2 * time.Millisecond):
		}
	}
}

func (s *RedisServer) ping() error {
	_, err := s.Do("PING")
	if reply, ok := errors.AsType[ReplyError](err); ok {
		loading := strings.HasPrefix(string(reply), "LOADING ")
		// An authentication or permission error also shows that the server is up.
		refused := strings.HasPrefix(string(reply), "NOAUTH ") || strings.HasPrefix(string(reply), "NOPERM ")
		if refused || loading && s.config.WhileLoading {
			return nil
		}
	}
	return err
}

func (s *RedisServer) args() []string {
	if s.config.sentinel {
		return []string{
			s.file("redis.conf"), "--sentinel", "--bind", s.host, "--dir", s.dir, "--unixsocket", s.Socket(),
			"--port", strconv.Itoa(s.port),
		}
	}
	args := []string{
		s.file("redis.conf"),
		"--bind", s.host,
		"--dir", s.dir,
		"--unixsocket", s.Socket(),
		"--save", "",
		"--appendonly", "no",
		"--enable-debug-command", "yes",
		"--port",
	}
	port := strconv.Itoa(s.port)
	if s.config.TLS {
		args = append(args, "0", "--tls-port", port, "--tls-ca-cert-file", s.certs.CA,
			"--tls-cert-file", s.certs.ServerCert, "--tls-key-file", s.certs.ServerKey)
	} else {
		args = append(args, port)
	}
	if certs := s.config.ExtraTLS; certs != nil {
		args = append(args, "--tls-port", strconv.Itoa(s.secure), "--tls-auth-clients", "no",
			"--tls-cert-file", certs.ServerCert, "--tls-key-file", certs.ServerKey)
	}
	if s.config.Password != "" {
		args = append(args, "--requirepass", s.config.Password)
	}
	if s.config.cluster {
		args = append(args, "--cluster-enabled", "yes", "--cluster-port", strconv.Itoa(s.bus))
	}
	if s.config.Remembers {
		args = append(args, "--appendonly", "yes", "--appendfsync", "always")
	}
	return append(args, s.config.Args...)
}

func (s *RedisServer) file(name string) string { return filepath.Join(s.dir, name) }

func (s *RedisServer) logTail() string {
	log, _ := os.ReadFile(s.file("log"))
	return string(log[max(0, len(log)-2000):])
}
