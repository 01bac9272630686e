//go:build unix

package servertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Bouncer starts pgbouncer in transaction mode with two server connections, and returns its URL. It
// runs until the test ends.
func (s *PostgresServer) Bouncer(t testing.TB) string {
	t.Helper()
	return s.BouncerWith(t, "pool_mode = transaction\ndefault_pool_size = 2")
}

// SessionBouncer is like Bouncer in session mode, where it serves two clients at a time.
func (s *PostgresServer) SessionBouncer(t testing.TB) string {
	t.Helper()
	return s.BouncerWith(t, "pool_mode = session\ndefault_pool_size = 2")
}

// BouncerWith is like Bouncer with the given lines of pgbouncer.ini.
func (s *PostgresServer) BouncerWith(t testing.TB, settings string) string {
	t.Helper()
	err := errPortTaken
	var port int
	for range 10 {
		if port, err = s.bouncer(t, settings); !errors.Is(err, errPortTaken) {
			break
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return strings.Replace(s.URL(), fmt.Sprintf(":%d/", s.port), fmt.Sprintf(":%d/", port), 1)
}

func (s *PostgresServer) bouncer(t testing.TB, settings string) (int, error) {
	program, err := findProgram("pgbouncer")
	if err != nil {
		return 0, err
	}
	port, err := freePort()
	if err != nil {
		return 0, err
	}
	config := filepath.Join(s.dir, fmt.Sprintf("pgbouncer-%d.ini", port))
	text := fmt.Sprintf("[databases]\n* = user=postgres host=127.0.0.1 port=%d\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = %d\nunix_socket_dir =\n"+
		"auth_type = any\nauth_file =\nmax_client_conn = 500\n%s\n", s.port, port, settings)
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		return 0, err
	}
	output, err := os.Create(config + ".log")
	if err != nil {
		return 0, err
	}
	defer output.Close()
	p, err := s.group.start(output, s.dir, nil, program, config)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	// Check the log instead of dialing: a recently forked child may still hold freePort's listener
	// open.
	up := fmt.Sprintf("[%d] LOG process up", p.cmd.Process.Pid)
	for {
		if log, _ := os.ReadFile(output.Name()); strings.Contains(string(log), up) {
			t.Cleanup(p.kill)
			printBouncerLogOnFailure(t, output.Name())
			return port, nil
		}
		select {
		case <-p.exited:
			if logged := bouncerLogTail(output.Name()); !strings.Contains(logged, "already in use") {
				return 0, fmt.Errorf("pgbouncer failed to start:\n%s", logged)
			}
			return 0, errPortTaken
		case <-ctx.Done():
			p.kill()
			return 0, fmt.Errorf("pgbouncer is not ready; output:\n%s", bouncerLogTail(output.Name()))
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// printBouncerLogOnFailure explains a crash of pgbouncer, which clients see only as refused connections.
func printBouncerLogOnFailure(t testing.TB, path string) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log tail of pgbouncer:\n%s", bouncerLogTail(path))
		}
	})
}

func bouncerLogTail(path string) string {
	const maxBytes = 4000
	log, _ := os.ReadFile(path)
	return string(log[max(0, len(log)-maxBytes):])
}
