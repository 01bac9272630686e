//go:build unix

package servertest

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
)

const haproxySettings = `global
  nbthread 1
  maxconn 500
defaults
  mode tcp
  timeout connect 2s
  timeout client 30m
  timeout server 30m
  timeout check 2s
listen store
  bind %s
%s
`

// An HAProxyServer is HAProxy in TCP mode.
type HAProxyServer struct {
	t         testing.TB
	dir, addr string
	group     *Group
	process   *process
}

// HAProxy starts HAProxy in front of the backends, and runs it until the test ends. settings are
// further lines of its listen section.
func HAProxy(t testing.TB, settings string, backends ...string) *HAProxyServer {
	t.Helper()
	s := &HAProxyServer{t: t, dir: t.TempDir()}
	port, err := freePort()
	s.must(err)
	s.addr = fmt.Sprint("127.0.0.1:", port)
	s.group, err = NewGroup(s.dir)
	s.must(err)
	t.Cleanup(s.group.End)
	for i, addr := range backends {
		settings += fmt.Sprintf("\nserver s%d %s", i, addr)
	}
	s.must(os.WriteFile(s.config(), fmt.Appendf(nil, haproxySettings, s.addr, settings), 0o600))
	s.Restart()
	t.Cleanup(func() {
		s.Kill()
		if t.Failed() {
			t.Logf("log of HAProxy:\n%s", s.Log())
		}
	})
	return s
}

// Addr returns the address to connect to.
func (s *HAProxyServer) Addr() string { return s.addr }

// Kill ends HAProxy, which closes all of its connections.
func (s *HAProxyServer) Kill() { s.process.kill() }

// Restart starts HAProxy after Kill, and waits until it accepts connections.
func (s *HAProxyServer) Restart() {
	s.t.Helper()
	program, err := findProgram("haproxy")
	s.must(err)
	output, err := os.Create(s.config() + ".log")
	s.must(err)
	defer output.Close()
	s.process, err = s.group.start(output, s.dir, nil, program, "-db", "-f", s.config())
	s.must(err)
	Eventually(s.t, Patience, "HAProxy to start", func() bool {
		conn, err := net.Dial("tcp", s.addr)
		return err == nil && conn.Close() == nil
	})
}

// Log returns the output of the latest start, which reports the results of health checks.
func (s *HAProxyServer) Log() string {
	text, _ := os.ReadFile(s.config() + ".log") // empty if HAProxy has not started
	return string(text)
}

func (s *HAProxyServer) config() string { return filepath.Join(s.dir, "haproxy.cfg") }

func (s *HAProxyServer) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
