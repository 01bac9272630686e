//go:build unix

package servertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// MySQLConfig configures a MySQL server.
type MySQLConfig struct {
	Args []string // server options, such as --autocommit=0, which override the defaults
	TLS  *Certs   // enables TLS; to require it, add --require-secure-transport=ON to Args

	OnDisk bool // keeps the data in the default temporary directory instead of in memory
}

// A MySQLServer is a running MariaDB server, or a MySQL server if its mysqld is the first in PATH.
// It has a database named test and a passwordless administrator named root. Its data survives
// Kill. Its methods are safe for concurrent use and fail the test on error.
type MySQLServer struct {
	t       testing.TB
	config  MySQLConfig
	program string
	dir     string
	port    int
	group   *Group
	names   atomic.Int64 // numbers the databases and users

	mu      sync.Mutex
	process *process
}

// MySQL starts a server that runs until the test ends.
func MySQL(t testing.TB, config MySQLConfig) *MySQLServer {
	t.Helper()
	s := &MySQLServer{t: t, config: config}
	t.Cleanup(s.close)
	if err := s.prepare(t.Context()); err != nil {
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

// findMySQL returns the path of the server. MariaDB's mysqld is a link to mariadbd.
func findMySQL() (string, error) {
	found, err := findProgram("mysqld", "mariadbd")
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(found)
}

// prepare locates the server and creates its data directory.
func (s *MySQLServer) prepare(ctx context.Context) (err error) {
	if s.program, err = findMySQL(); err != nil {
		return err
	}
	if s.dir, err = os.MkdirTemp(dataRoot(s.config.OnDisk), "redlatch"); err != nil {
		return err
	}
	if s.group, err = NewGroup(s.dir); err != nil {
		return err
	}
	if err := os.Mkdir(s.path("data"), 0o700); err != nil {
		return err
	}
	var script []byte
	mode := `--initialize-insecure --init-file="$PWD/init.sql"`
	if s.MariaDB() {
		// mariadb-install-db takes ten times as long, mostly to load the help and the sys schema.
		script = []byte("CREATE DATABASE mysql;\nUSE mysql;\n")
		share := filepath.Join(filepath.Dir(s.program), "..", "share")
		files, _ := filepath.Glob(filepath.Join(share, "m*", "m*_system_tables.sql"))
		if len(files) == 0 {
			return fmt.Errorf("MariaDB's system tables are not defined under %s", share)
		}
		tables, err := os.ReadFile(files[0])
		if err != nil {
			return err
		}
		script = append(script, tables...)
		script = append(script, `INSERT INTO global_priv VALUES ('%', 'root', '{"access":18446744073709551615}');`+"\n"...)
		mode = "--bootstrap <init.sql"
	} else {
		script = []byte("RENAME USER root@localhost TO root@'%';\n")
	}
	script = append(script, "CREATE DATABASE test;\n"...)
	if err := os.WriteFile(s.path("init.sql"), script, 0o600); err != nil {
		return err
	}
	p, err := s.run("/bin/sh", slices.Concat([]string{"-c", `exec "$@" ` + mode, "sh", s.program}, s.options())...)
	if err != nil {
		return err
	}
	select {
	case <-p.exited:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if !p.cmd.ProcessState.Success() {
		return fmt.Errorf("initializing %s: %v; output:\n%s", s.program, p.cmd.ProcessState, s.logTail())
	}
	return nil
}

// MariaDB reports whether the server is MariaDB rather than MySQL.
func (s *MySQLServer) MariaDB() bool { return filepath.Base(s.program) == "mariadbd" }

// Addr returns the server's host:port.
func (s *MySQLServer) Addr() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

// Socket returns the path of the server's Unix socket.
func (s *MySQLServer) Socket() string { return s.path("socket") }

// URL returns the administrator's URL for the database named test.
func (s *MySQLServer) URL() string { return fmt.Sprintf("mysql://root@%s/test", s.Addr()) }

// DSN returns the administrator's data source name for a database, in go-sql-driver/mysql's format.
func (s *MySQLServer) DSN(database string) string {
	return fmt.Sprintf("root@tcp(%s)/%s", s.Addr(), database)
}

// NewDatabase creates an empty database and returns its name.
func (s *MySQLServer) NewDatabase() string {
	s.t.Helper()
	name := fmt.Sprint("db", s.names.Add(1))
	s.Query("CREATE DATABASE " + name)
	return name
}

// NewUser creates a user and returns its name. Each grant has the form "SELECT, INSERT ON db.t".
func (s *MySQLServer) NewUser(password string, grants ...string) string {
	s.t.Helper()
	name := fmt.Sprint("user", s.names.Add(1))
	sql := fmt.Sprintf("SET sql_mode = 'NO_BACKSLASH_ESCAPES'; CREATE USER %s IDENTIFIED BY '%s';", name, strings.ReplaceAll(password, "'", "''"))
	for _, grant := range grants {
		sql += fmt.Sprintf("GRANT %s TO %s;", grant, name)
	}
	s.Query(sql)
	return name
}

// Query runs sql as the administrator, in the database named test and with autocommit on. It
// returns one line per row, with columns separated by |.
func (s *MySQLServer) Query(sql string) string {
	s.t.Helper()
	cmd := exec.Command("mariadb", "--no-defaults", "--socket="+s.Socket(), "--user=root", "--skip-ssl", "--default-character-set=utf8mb4",
		"--init-command=SET autocommit = 1, wait_timeout = 3600", "--batch", "--raw", "--skip-column-names", "test")
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(sql), &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", sql, err, &stderr)
	}
	return strings.ReplaceAll(strings.TrimSpace(string(out)), "\t", "|")
}

// Pause suspends the server with SIGSTOP.
func (s *MySQLServer) Pause() {
	s.t.Helper()
	s.signal(syscall.SIGSTOP)
}

// Resume continues a paused server.
func (s *MySQLServer) Resume() {
	s.t.Helper()
	s.signal(syscall.SIGCONT)
}

// Stop shuts the server down cleanly and waits for it to exit.
func (s *MySQLServer) Stop() {
	s.t.Helper()
	<-s.signal(syscall.SIGTERM).exited
}

func (s *MySQLServer) signal(signal syscall.Signal) *process {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()

	if err := s.process.signal(signal); err != nil {
		s.t.Fatal(err)
	}
	return s.process
}

// Kill terminates the server with SIGKILL.
func (s *MySQLServer) Kill() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.process.kill()
}

// Restart kills the server if it is running and starts it with the same port and data.
func (s *MySQLServer) Restart() {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()

	s.process.kill()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	err := s.start(ctx)
	for errors.Is(err, errPortTaken) && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
		err = s.start(ctx)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// start starts the server and waits until it is ready.
func (s *MySQLServer) start(ctx context.Context) error {
	before, err := os.Stat(s.path("log"))
	if err != nil {
		return err
	}
	args := []string{"--bind-address=127.0.0.1", fmt.Sprint("--port=", s.port), "--socket=" + s.Socket(), "--skip-name-resolve",
		"--max-connections=1000", "--connect-timeout=3600", "--loose-mysqlx=OFF", "--skip-log-bin"}
	if c := s.config.TLS; c != nil {
		args = append(args, "--ssl-ca="+c.CA, "--ssl-cert="+c.ServerCert, "--ssl-key="+c.ServerKey)
	} else if !s.MariaDB() {
		args = append(args, "--tls-version=") // disables TLS, for which MySQL generates a certificate
	}
	if s.process, err = s.run(s.program, slices.Concat(s.options(), args, s.config.Args)...); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	logged := func() string {
		log, _ := os.ReadFile(s.path("log"))
		return string(log[min(int64(len(log)), before.Size()):])
	}
	for !strings.Contains(logged(), ": ready for connections") {
		select {
		case <-s.process.exited:
			if strings.Contains(logged(), "Address already in use") {
				return errPortTaken
			}
			return fmt.Errorf("%s failed to start:\n%s", s.program, logged())
		case <-ctx.Done():
			s.process.kill()
			return fmt.Errorf("%s is not ready: %w; log tail:\n%s", s.program, context.Cause(ctx), s.logTail())
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}

func (s *MySQLServer) close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.process != nil {
		if s.t.Failed() {
			s.t.Logf("log tail of %s at port %d:\n%s", s.program, s.port, s.logTail())
		}
		s.process.kill()
	}
	if s.group != nil {
		s.group.End()
	}
	os.RemoveAll(s.dir)
}

func (s *MySQLServer) run(program string, args ...string) (*process, error) {
	output, err := os.OpenFile(s.path("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	return s.group.start(output, s.dir, nil, program, args...)
}

// options returns the options of every run. Small files and buffers make the server start quickly.
func (s *MySQLServer) options() []string {
	common := []string{"--no-defaults", "--datadir=" + s.path("data"), "--tmpdir=" + s.dir,
		"--innodb-buffer-pool-size=32M", "--innodb-use-native-aio=OFF"}
	if os.Getuid() == 0 {
		common = append(common, "--user=root")
	}
	if s.MariaDB() {
		common = append(common, "--innodb-log-file-size=8M", "--innodb-log-buffer-size=2M", "--aria-pagecache-buffer-size=1M",
			"--key-buffer-size=1M", "--character-set-server=utf8mb4") // Debian's configuration sets the same character set
	}
	return common
}

func (s *MySQLServer) path(name string) string { return filepath.Join(s.dir, name) }

func (s *MySQLServer) logTail() string {
	log, _ := os.ReadFile(s.path("log"))
	return string(log[max(0, len(log)-2000):])
}
