//go:build unix

package servertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A PostgresServer is a running PostgreSQL server with one database and one user, both called postgres, who needs no password. It
// survives a Kill, but not a crash of the machine: it syncs nothing. Its methods may be called from several goroutines, and fail the
// test that started it.
type PostgresServer struct {
	t     testing.TB
	bin   string // where the distribution keeps its programs
	dir   string
	port  int
	group *Group

	mu      sync.Mutex
	process *process
}

// Postgres starts a server that lives until the test ends.
func Postgres(t testing.TB) *PostgresServer {
	t.Helper()
	return postgres(t, "initdb", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C")
}

// Replica starts one more server, which follows this one and can be read from.
func (s *PostgresServer) Replica() *PostgresServer {
	s.t.Helper()
	return postgres(s.t, "pg_basebackup", "-d", s.URL(), "--write-recovery-conf", "--checkpoint=fast")
}

// postgres starts a server on the data that a program makes.
func postgres(t testing.TB, program string, args ...string) *PostgresServer {
	t.Helper()
	s := &PostgresServer{t: t}
	t.Cleanup(s.close)
	if err := s.prepare(t.Context(), program, args...); err != nil {
		t.Fatal(err)
	}
	err := errPortTaken
	for range 10 { // as with Redis, somebody else may take the port first
		if s.port, err = freePort(); err != nil {
			break
		}
		if err = s.start(t.Context()); !errors.Is(err, errPortTaken) {
			break
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// prepare finds the programs and lets one of them make the data, which takes about a second.
func (s *PostgresServer) prepare(ctx context.Context, program string, args ...string) error {
	found, err := exec.LookPath("postgres")
	if err == nil {
		found, err = filepath.EvalSymlinks(found) // the other programs are beside it
	}
	if err != nil { // Debian has none of them in PATH
		programs, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
		if len(programs) == 0 {
			return errors.New("PostgreSQL is not installed here: run `make deps`")
		}
		found = programs[0]
	}
	s.bin = filepath.Dir(found)
	if s.dir, err = os.MkdirTemp(parent(), "redlatch"); err != nil {
		return err
	}
	if s.group, err = NewGroup(s.dir); err != nil {
		return err
	}
	if os.Getuid() == 0 {
		if s.group.as, err = postgresUser(); err != nil {
			return err
		}
		if err := os.Chown(s.dir, int(s.group.as.Uid), int(s.group.as.Gid)); err != nil {
			return err
		}
	}
	p, err := s.run(program, append(args, "-D", s.data(), "--no-sync")...)
	if err != nil {
		return err
	}
	select {
	case <-p.exited:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if !p.cmd.ProcessState.Success() {
		return fmt.Errorf("%s: %v; it says:\n%s", program, p.cmd.ProcessState, s.logTail())
	}
	return nil
}

// postgresUser is whom the server runs as where we are root, which it refuses to be: the package's own user.
func postgresUser() (*syscall.Credential, error) {
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, fmt.Errorf("PostgreSQL does not run as root: %w", err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, errors.Join(err, err2)
}

// URL is the address as clients write it.
func (s *PostgresServer) URL() string {
	return fmt.Sprintf("postgres://postgres@%s/postgres?sslmode=disable", s.Addr())
}

// Addr is where the server listens.
func (s *PostgresServer) Addr() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

// Query lets psql carry out a text of SQL, and returns the rows as lines, with | between the columns.
func (s *PostgresServer) Query(sql string) string {
	s.t.Helper()
	out, err := exec.Command(filepath.Join(s.bin, "psql"), "-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-c", sql, s.URL()).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", sql, err, out)
	}
	return strings.TrimSpace(string(out))
}

// Promote turns a standby into a primary and waits until it accepts writes.
func (s *PostgresServer) Promote() {
	s.t.Helper()
	p, err := s.run("pg_ctl", "promote", "--no-wait", "-D", s.data())
	if err != nil {
		s.t.Fatal(err)
	}
	<-p.exited
	Eventually(s.t, Patience, "the promotion", func() bool { return s.Query("SELECT pg_is_in_recovery()") == "f" })
}

// Kill ends the server at once (SIGKILL). Its children see that and end too.
func (s *PostgresServer) Kill() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.process.kill()
}

// Restart starts the server again on the same port and with its data. One that still runs is killed.
func (s *PostgresServer) Restart() {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()

	s.process.kill()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	err := s.start(ctx)
	for (errors.Is(err, errPortTaken) || errors.Is(err, errChildrenLeft)) && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
		err = s.start(ctx)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

var errChildrenLeft = errors.New("the last run's children have not all ended")

// start runs the server and returns when it answers, which it writes into a file beside its data.
func (s *PostgresServer) start(ctx context.Context) error {
	before, err := os.Stat(s.log())
	if err != nil {
		return err
	}
	s.process, err = s.run("postgres", "-D", s.data(), "-p", strconv.Itoa(s.port), "-c", "listen_addresses=127.0.0.1",
		"-c", "unix_socket_directories=", "-c", "fsync=off", "-c", "dynamic_shared_memory_type=mmap")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for !s.ready() {
		select {
		case <-s.process.exited:
			log, _ := os.ReadFile(s.log())
			said := string(log[before.Size():])
			switch {
			case strings.Contains(said, "Address already in use"):
				return errPortTaken
			case strings.Contains(said, "shared memory block"):
				return errChildrenLeft
			}
			return fmt.Errorf("postgres does not start; it says:\n%s", said)
		case <-ctx.Done():
			s.process.kill()
			return fmt.Errorf("postgres does not get ready: %w; its log ends:\n%s", context.Cause(ctx), s.logTail())
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}

// ready looks for this run's number in the first line, and for the word in the last one: a killed run leaves its file.
func (s *PostgresServer) ready() bool {
	text, _ := os.ReadFile(filepath.Join(s.data(), "postmaster.pid"))
	lines := strings.Fields(string(text))
	return len(lines) > 1 && lines[0] == strconv.Itoa(s.process.cmd.Process.Pid) && slices.Contains(lines, "ready")
}

// close lets the server end by itself, without saving anything: one that is killed leaves a piece of shared memory in the kernel, of
// which there are only so many.
func (s *PostgresServer) close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.process != nil {
		if s.t.Failed() {
			s.t.Logf("the log of postgres at port %d ends:\n%s", s.port, s.logTail())
		}
		_ = s.process.signal(syscall.SIGQUIT) // One that is gone already is left so.
		select {
		case <-s.process.exited:
		case <-time.After(startTimeout):
		}
	}
	if s.group != nil {
		s.group.End()
	}
	os.RemoveAll(s.dir)
}

func (s *PostgresServer) run(program string, args ...string) (*process, error) {
	output, err := os.OpenFile(s.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	return s.group.start(output, s.dir, nil, filepath.Join(s.bin, program), args...)
}

func (s *PostgresServer) data() string { return filepath.Join(s.dir, "data") }
func (s *PostgresServer) log() string  { return filepath.Join(s.dir, "log") }

func (s *PostgresServer) logTail() string {
	log, _ := os.ReadFile(s.log())
	return string(log[max(0, len(log)-2000):])
}
