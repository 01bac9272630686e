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
	return s.bouncerURL(t, "transaction")
}

// SessionBouncer is like Bouncer in session mode, where it serves two clients at a time.
func (s *PostgresServer) SessionBouncer(t testing.TB) string {
	t.Helper()
	return s.bouncerURL(t, "session")
}

func (s *PostgresServer) bouncerURL(t testing.TB, mode string) string {
	t.Helper()
	err := errPortTaken
	var port int
	for range 10 {
		if port, err = s.bouncer(t, mode); !errors.Is(err, errPortTaken) {
			break
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return strings.Replace(s.URL(), fmt.Sprintf(":%d/", s.port), fmt.Sprintf(":%d/", port), 1)
}

func (s *PostgresServer) bouncer(t testing.TB, mode string) (int, error) {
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
		"auth_type = any\nauth_file =\npool_mode = %s\ndefault_pool_size = 2\nmax_client_conn = 500\n", s.port, port, mode)
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		return 0, err
	}
	output, err := os.OpenFile(s.log(), os.O_APPEND|os.O_WRONLY, 0o600)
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
		if log, _ := os.ReadFile(s.log()); strings.Contains(string(log), up) {
			t.Cleanup(p.kill)
			return port, nil
		}
		select {
		case <-p.exited:
			if logged := s.logTail(); !strings.Contains(logged, "already in use") {
				return 0, fmt.Errorf("pgbouncer failed to start:\n%s", logged)
			}
			return 0, errPortTaken
		case <-ctx.Done():
			p.kill()
			return 0, fmt.Errorf("pgbouncer is not ready; output:\n%s", s.logTail())
		case <-time.After(5 * time.Millisecond):
		}
	}
}
