//go:build unix

package servertest

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestRedisCommandsAndStats(t *testing.T) {
	s := Redis(t, RedisConfig{Args: []string{"--maxmemory", "7mb"}, Lines: []string{"maxclients 33"}})
	if reply, err := s.Do("SET", "k", "v"); reply != "OK" || err != nil {
		t.Errorf("SET returned %v, %v", reply, err)
	}
	reply, err := s.Do("EVAL", "return {1, redis.call('GET', 'k'), false, redis.error_reply('BAD x')}", "0")
	if got := fmt.Sprintf("%v %v", reply, err); got != "[1 v <nil> BAD x] <nil>" {
		t.Errorf("a script returned %s", got)
	}
	if _, err := s.Do("INCR", "k"); !errors.As(err, new(ReplyError)) {
		t.Errorf("INCR of a non-integer returned error %v", err)
	}
	for what, want := range map[string]string{"maxmemory": "7340032", "maxclients": "33", "save": "", "enable-debug-command": "yes"} {
		reply, err := s.Do("CONFIG", "GET", what)
		if got := fmt.Sprint(reply); got != fmt.Sprintf("[%s %s]", what, want) || err != nil {
			t.Errorf("config %s is %s, %v", what, got, err)
		}
	}
	if got := s.CommandStats(); got["set"] != 1 || got["get"] != 1 || got["config|get"] != 4 {
		t.Errorf("command counts %v", got)
	}
	if got := s.Info("server")["tcp_port"]; "127.0.0.1:"+got != s.Addr() {
		t.Errorf("port %s at %s", got, s.Addr())
	}
}

func TestStoppedServerBuffersRequests(t *testing.T) {
	s := Redis(t, RedisConfig{})
	c := dial(t, s.Addr())
	s.Stop()
	if err := c.Send("SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	if reply, err := c.Receive(50 * time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a stopped server returned %v, %v", reply, err)
	}
	s.Continue()
	Eventually(t, Patience, "the SET to be executed", func() bool {
		reply, _ := s.Do("GET", "k")
		return reply == "v"
	})
}

func TestRestartKeepsPortAndData(t *testing.T) {
	s := Redis(t, RedisConfig{Args: []string{"--appendonly", "yes", "--appendfsync", "always"}})
	addr, runID := s.Addr(), s.Info("server")["run_id"]
	if _, err := s.Do("SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	for what, end := range map[string]func(){"Kill": s.Kill, "Shutdown": s.Shutdown, "Restart alone": func() {}} {
		end()
		if _, err := s.Do("PING"); what != "Restart alone" && err == nil {
			t.Errorf("the server responds after %s", what)
		}
		s.Restart()
		if reply, err := s.Do("GET", "k"); reply != "v" || err != nil {
			t.Errorf("after %s and restart: %v, %v", what, reply, err)
		}
	}
	if dial(t, addr); s.Info("server")["run_id"] == runID {
		t.Errorf("the server was not restarted")
	}
}

func TestRedisRequiresPassword(t *testing.T) {
	s := Redis(t, RedisConfig{Password: "p w"})
	if reply, err := s.Do("GET", "k"); reply != nil || err != nil {
		t.Errorf("GET returned %v, %v", reply, err)
	}
	if _, err := dial(t, s.Addr()).Do("GET", "k"); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
		t.Errorf("GET without password returned error %v", err)
	}
	if want := "redis://:p%20w@" + s.Addr(); s.URL() != want {
		t.Errorf("URL %s, want %s", s.URL(), want)
	}
}

func TestRedisRequiresMutualTLS(t *testing.T) {
	s := Redis(t, RedisConfig{TLS: true})
	config, err := s.Certs().ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	ping := func(config *tls.Config) error {
		conn, err := tls.Dial("tcp", s.Addr(), config)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = (&Conn{conn: conn, r: bufio.NewReader(conn)}).Do("PING")
		return err
	}
	if err := ping(config); err != nil {
		t.Errorf("with certificates: %v", err)
	}
	if ping(&tls.Config{RootCAs: config.RootCAs, ServerName: "localhost"}) == nil {
		t.Errorf("the server accepted a client without a certificate")
	}
	if ping(&tls.Config{Certificates: config.Certificates, ServerName: "localhost"}) == nil {
		t.Errorf("a client without the CA accepted the server")
	}
	if !strings.HasPrefix(s.URL(), "rediss://") {
		t.Errorf("URL %s", s.URL())
	}
}

func TestRedisReportsPortInUse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	s := Redis(t, RedisConfig{})
	s.Kill()
	s.port = l.Addr().(*net.TCPAddr).Port
	if err := s.start(t.Context()); !errors.Is(err, errPortTaken) {
		t.Errorf("start on a taken port returned error %v", err)
	}
}

func TestStartErrorIncludesServerOutput(t *testing.T) {
	_, err := StartRedis(t.Context(), RedisConfig{Args: []string{"--no-such-thing", "1"}})
	if err == nil || !strings.Contains(err.Error(), "no-such-thing") {
		t.Errorf("error %v", err)
	}
}

func TestMissingServerSuggestsMakeDeps(t *testing.T) {
	t.Setenv("PATH", "")
	if _, err := StartRedis(t.Context(), RedisConfig{}); err == nil || !strings.Contains(err.Error(), "make deps") {
		t.Errorf("error %v", err)
	}
}

// The test re-executes itself as the parent process to kill.
func TestServerExitsWithParent(t *testing.T) {
	const victim = "REDLATCH_SERVERTEST_VICTIM"
	// A suspended server is the hardest case, because it cannot react to anything.
	servers := map[string]func() (network, addr, dir string){
		"redis": func() (network, addr, dir string) {
			s, err := StartRedis(context.Background(), RedisConfig{})
			if err != nil {
				t.Fatal(err)
			}
			s.Stop()
			return "unix", s.Socket(), s.Dir()
		},
		"postgres": func() (network, addr, dir string) {
			s := Postgres(t)
			if err := s.process.signal(syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			return "tcp", fmt.Sprint("127.0.0.1:", s.port), s.dir
		},
	}
	if start := servers[os.Getenv(victim)]; start != nil {
		fmt.Println(start())
		select {}
	}
	for name := range servers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(os.Args[0], "-test.run=^TestServerExitsWithParent$")
			cmd.Env = append(os.Environ(), victim+"="+name)
			out, err := cmd.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			var network, addr, dir string
			if _, err := fmt.Fscanln(out, &network, &addr, &dir); err != nil {
				t.Fatalf("reading the server address from the subprocess: %v", err)
			}
			defer os.RemoveAll(dir)
			conn, err := net.Dial(network, addr)
			if err != nil {
				t.Fatalf("no server before the kill: %v", err)
			}
			defer conn.Close()
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			_ = cmd.Wait()
			if err := conn.SetReadDeadline(time.Now().Add(Patience)); err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error("the server is still running")
			}
			if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the server directory was not removed: %v", err)
			}
		})
	}
}

func dial(t *testing.T, addr string) *Conn {
	t.Helper()
	c, err := Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}
