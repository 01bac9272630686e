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

// A PostgresServer is a running PostgreSQL server with a database and a passwordless user, both
// named postgres. Its data survives Kill, but fsync is off. Its methods are safe for concurrent use
// and fail the test on error.
type PostgresServer struct {
	t     testing.TB
	bin   string // directory of the PostgreSQL binaries
	dir   string
	port  int
	group *Group

	durable bool // see DurablePostgres

	mu      sync.Mutex
	process *process
}

// Postgres starts a server that runs until the test ends.
func Postgres(t testing.TB) *PostgresServer {
	t.Helper()
	return postgres(&PostgresServer{t: t}, "initdb", initdbArgs...)
}

var initdbArgs = []string{"-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C"}

// DurablePostgres is like Postgres, for benchmarks. The server keeps its data on a disk, has fsync on,
// and accepts 300 connections.
func DurablePostgres(t testing.TB) *PostgresServer {
	t.Helper()
	return postgres(&PostgresServer{t: t, durable: true}, "initdb", initdbArgs...)
}

// dataRoot returns the parent of a database's directory, as an argument of os.MkdirTemp.
func dataRoot(onDisk bool) string {
	if onDisk {
		return ""
	}
	return tempRoot()
}

// Replica starts a hot standby of s.
func (s *PostgresServer) Replica() *PostgresServer {
	s.t.Helper()
	return postgres(&PostgresServer{t: s.t, durable: s.durable}, "pg_basebackup", "-d", s.URL(), "--write-recovery-conf", "--checkpoint=fast")
}

// postgres starts s on a data directory that program creates.
func postgres(s *PostgresServer, program string, args ...string) *PostgresServer {
	t := s.t
	t.Helper()
	t.Cleanup(s.close)
	if err := s.prepare(t.Context(), program, args...); err != nil {
		t.Fatal(err)
	}
	err := errPortTaken
	for range 10 { // another process may take the port first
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

// prepare locates the binaries and runs program to create the data directory.
func (s *PostgresServer) prepare(ctx context.Context, program string, args ...string) error {
	found, err := exec.LookPath("postgres")
	if err == nil {
		found, err = filepath.EvalSymlinks(found) // the other binaries are in the same directory
	}
	if err != nil { // Debian does not put them in PATH
		programs, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
		if len(programs) == 0 {
			return errors.New("PostgreSQL is not installed: run `make deps`")
		}
		found = programs[0]
	}
	s.bin = filepath.Dir(found)
	if s.dir, err = os.MkdirTemp(dataRoot(s.durable), "redlatch"); err != nil {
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
		return fmt.Errorf("%s: %v; output:\n%s", program, p.cmd.ProcessState, s.logTail())
	}
	return nil
}

// postgresUser returns the postgres system user. The server cannot run as root.
func postgresUser() (*syscall.Credential, error) {
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, fmt.Errorf("PostgreSQL does not run as root: %w", err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, errors.Join(err, err2)
}

// Program returns the path of a program that is installed with the server, such as pg_dump.
func (s *PostgresServer) Program(name string) string { return filepath.Join(s.bin, name) }

// URL returns the connection URL.
func (s *PostgresServer) URL() string {
	return fmt.Sprintf("postgres://postgres@%s/postgres?sslmode=disable", s.Addr())
}

// Addr returns the server's host:port.
func (s *PostgresServer) Addr() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

// Query runs sql with psql and returns one line per row, with columns separated by |.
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

// Kill terminates the server with SIGKILL. Its child processes then exit.
func (s *PostgresServer) Kill() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.process.kill()
}

// Restart kills the server if it is running and starts it with the same port and data.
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

var errChildrenLeft = errors.New("child processes of the previous server are still running")

// start starts the server and waits until it is ready.
func (s *PostgresServer) start(ctx context.Context) error {
	before, err := os.Stat(s.log())
	if err != nil {
		return err
	}
	args := []string{"-D", s.data(), "-p", strconv.Itoa(s.port), "-c", "listen_addresses=127.0.0.1",
		"-c", "unix_socket_directories=", "-c", "fsync=off", "-c", "dynamic_shared_memory_type=mmap"}
	if s.durable {
		args = append(args, "-c", "fsync=on", "-c", "max_connections=300")
	}
	s.process, err = s.run("postgres", args...)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for !s.ready() {
		select {
		case <-s.process.exited:
			log, _ := os.ReadFile(s.log())
			logged := string(log[before.Size():])
			switch {
			case strings.Contains(logged, "Address already in use"):
				return errPortTaken
			case strings.Contains(logged, "shared memory block"):
				return errChildrenLeft
			}
			return fmt.Errorf("postgres failed to start:\n%s", logged)
		case <-ctx.Done():
			s.process.kill()
			return fmt.Errorf("postgres is not ready: %w; log tail:\n%s", context.Cause(ctx), s.logTail())
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}

// ready reads the status from postmaster.pid. It also checks the PID, because a killed server
// leaves a stale file.
func (s *PostgresServer) ready() bool {
	text, _ := os.ReadFile(filepath.Join(s.data(), "postmaster.pid"))
	lines := strings.Fields(string(text))
	return len(lines) > 1 && lines[0] == strconv.Itoa(s.process.cmd.Process.Pid) && slices.Contains(lines, "ready")
}

// close requests an immediate shutdown. SIGKILL would leak a shared memory segment, and their
// number is limited.
func (s *PostgresServer) close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.process != nil {
		if s.t.Failed() {
			s.t.Logf("log tail of postgres at port %d:\n%s", s.port, s.logTail())
		}
		_ = s.process.signal(syscall.SIGQUIT) // it may have exited already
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
	return s.group.start(output, s.dir, nil, s.Program(program), args...)
}

func (s *PostgresServer) data() string { return filepath.Join(s.dir, "data") }
func (s *PostgresServer) log() string  { return filepath.Join(s.dir, "log") }

func (s *PostgresServer) logTail() string {
	log, _ := os.ReadFile(s.log())
	return string(log[max(0, len(log)-2000):])
}
