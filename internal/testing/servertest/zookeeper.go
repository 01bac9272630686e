//go:build unix

package servertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A ZooKeeperConfig configures an ensemble. The zero value is a standalone server.
type ZooKeeperConfig struct {
	Servers    int           // default 1
	Observers  int           // how many of the last servers do not vote
	Tick       time.Duration // default 2s
	MaxSession time.Duration // default 20 ticks
	Lines      []string      // extra configuration lines

	// TLS, if not nil, adds a TLS port to each server (see TLSAddrs). Client certificates are
	// optional unless Lines has "ssl.clientAuth=need". The plaintext ports stay open.
	TLS *Certs

	// DefaultLimits keeps the default limit of 60 connections per client address and server.
	DefaultLimits bool

	// Latency is the one-way delay between servers.
	Latency time.Duration
}

// A ZooKeeperEnsemble is one or more running ZooKeeper servers, with fsync off. Its methods fail
// the test on error.
type ZooKeeperEnsemble struct {
	t       testing.TB
	config  ZooKeeperConfig
	dir     string
	group   *Group
	members []*zooKeeper
	links   map[[2]int]*Link // by source and destination server
}

type zooKeeper struct {
	client, secure, peer, election int // ports

	mu      sync.Mutex
	process *process
}

// ZooKeeper starts an ensemble that runs until the test ends.
func ZooKeeper(t testing.TB, config ZooKeeperConfig) *ZooKeeperEnsemble {
	t.Helper()
	if config.Servers == 0 {
		config.Servers = 1
	}
	if config.Tick == 0 {
		config.Tick = 2 * time.Second
	}
	z := &ZooKeeperEnsemble{t: t, config: config}
	t.Cleanup(z.close)
	var err error
	if z.dir, err = os.MkdirTemp(tempRoot(), "redlatch"); err == nil {
		z.group, err = NewGroup(z.dir)
	}
	if err == nil {
		err = errPortTaken
	}
	for range 10 { // another program may take a port between the choice and the start
		if !errors.Is(err, errPortTaken) {
			break
		}
		err = z.start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return z
}

func (z *ZooKeeperEnsemble) start() (err error) {
	z.members = nil
	for range z.config.Servers {
		m := &zooKeeper{}
		for _, port := range []*int{&m.client, &m.secure, &m.peer, &m.election} {
			if *port, err = freePort(); err != nil {
				return err
			}
		}
		z.members = append(z.members, m)
	}
	z.connectPeers()
	for i := range z.members {
		if err := z.launch(i); err != nil {
			return err
		}
	}
	for i := range z.members {
		if err := z.awaitReady(i); err != nil {
			for _, m := range z.members {
				m.process.kill()
			}
			return err
		}
	}
	return nil
}

func (z *ZooKeeperEnsemble) launch(i int) error {
	m, dir := z.members[i], filepath.Join(z.dir, fmt.Sprint(i+1))
	lines := []string{
		"dataDir=" + dir, fmt.Sprint("tickTime=", z.config.Tick.Milliseconds()), "initLimit=20", "syncLimit=5",
		"clientPortAddress=127.0.0.1", fmt.Sprint("clientPort=", m.client), "admin.enableServer=false",
		"4lw.commands.whitelist=srvr", "forceSync=no", "autopurge.purgeInterval=0",
	}
	if !z.config.DefaultLimits {
		lines = append(lines, "maxClientCnxns=0")
	}
	if z.config.MaxSession > 0 {
		lines = append(lines, fmt.Sprint("maxSessionTimeout=", z.config.MaxSession.Milliseconds()))
	}
	if len(z.members) > 1 {
		for j, other := range z.members {
			line := fmt.Sprintf("server.%d=127.0.0.1:%d:%d", j+1, z.peerPort(i, j), other.election)
			if j >= len(z.members)-z.config.Observers {
				line += ":observer"
			}
			lines = append(lines, line)
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if z.config.TLS != nil {
		tlsLines, err := zooKeeperTLS(*z.config.TLS, dir, m.secure)
		if err != nil {
			return err
		}
		lines = append(lines, tlsLines...)
	}
	lines = append(lines, z.config.Lines...) // the last value of a key wins
	config := filepath.Join(dir, "zoo.cfg")
	err := errors.Join(os.WriteFile(filepath.Join(dir, "myid"), []byte(fmt.Sprint(i+1)), 0o600),
		os.WriteFile(config, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	if err != nil {
		return err
	}
	command, env, err := zooKeeperCommand(config, z.config.TLS != nil)
	if err != nil {
		return err
	}
	output, err := os.OpenFile(z.log(i), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer output.Close()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.process, err = z.group.start(output, dir, env, command[0], command[1:]...)
	return err
}

// zooKeeperTLS writes a key store to dir and returns the configuration for a TLS port.
func zooKeeperTLS(certs Certs, dir string, port int) ([]string, error) {
	key, err := os.ReadFile(certs.ServerKey)
	if err != nil {
		return nil, err
	}
	cert, err := os.ReadFile(certs.ServerCert)
	if err != nil {
		return nil, err
	}
	keyStore := filepath.Join(dir, "keystore.pem")
	return []string{
		"serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
		"secureClientPortAddress=127.0.0.1", fmt.Sprint("secureClientPort=", port),
		"ssl.keyStore.location=" + keyStore, "ssl.trustStore.location=" + certs.CA, "ssl.clientAuth=none",
	}, os.WriteFile(keyStore, append(key, cert...), 0o600)
}

// awaitReady waits until the server accepts clients.
func (z *ZooKeeperEnsemble) awaitReady(i int) error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	// An early request may never get a response, but a busy server is slow, so the timeout grows.
	within := time.Second
	for m, sent := z.members[i], time.Now(); z.mode(i, within) == "" || !z.tlsReady(i); sent = time.Now() {
		if time.Since(sent) >= within {
			within *= 2
		}
		select {
		case <-m.process.exited:
			if strings.Contains(z.logTail(i), "Address already in use") {
				return errPortTaken
			}
			return fmt.Errorf("zookeeper failed to start:\n%s", z.logTail(i))
		case <-ctx.Done():
			return fmt.Errorf("zookeeper is not ready: %w; log tail:\n%s", context.Cause(ctx), z.logTail(i))
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// tlsReady reports whether the server's TLS port, if it has one, is open. It opens after the
// plaintext port.
func (z *ZooKeeperEnsemble) tlsReady(i int) bool {
	if z.config.TLS == nil {
		return true
	}
	conn, err := net.DialTimeout("tcp", fmt.Sprint("127.0.0.1:", z.members[i].secure), time.Second)
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

// Mode returns "standalone", "leader", "follower" or "observer", or "" if server i is not serving.
func (z *ZooKeeperEnsemble) Mode(i int) string { return z.mode(i, Patience) }

// mode is like Mode, and also returns "" after the timeout.
func (z *ZooKeeperEnsemble) mode(i int, within time.Duration) string {
	conn, err := net.DialTimeout("tcp", z.Addr(i), within)
	if err != nil {
		return ""
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(within))
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return ""
	}
	text, _ := io.ReadAll(conn)
	_, mode, _ := strings.Cut(string(text), "Mode: ")
	mode, _, _ = strings.Cut(mode, "\n")
	return mode
}

// Addr returns the client address of server i.
func (z *ZooKeeperEnsemble) Addr(i int) string {
	return fmt.Sprintf("127.0.0.1:%d", z.members[i].client)
}

// Addrs returns the client addresses of all servers.
func (z *ZooKeeperEnsemble) Addrs() []string {
	all := make([]string, len(z.members))
	for i := range all {
		all[i] = z.Addr(i)
	}
	return all
}

// TLSAddrs returns the TLS address of each server, as localhost:port. It requires ZooKeeperConfig.TLS.
func (z *ZooKeeperEnsemble) TLSAddrs() []string {
	all := make([]string, len(z.members))
	for i, m := range z.members {
		all[i] = fmt.Sprint("localhost:", m.secure)
	}
	return all
}

// Leader waits for a leader and returns its index.
func (z *ZooKeeperEnsemble) Leader() (leader int) {
	z.t.Helper()
	Eventually(z.t, Patience, "a leader", func() bool {
		for i := range z.members {
			if mode := z.mode(i, time.Second); mode == "leader" || mode == "standalone" {
				leader = i
				return true
			}
		}
		return false
	})
	return leader
}

// Freeze suspends server i with SIGSTOP.
func (z *ZooKeeperEnsemble) Freeze(i int) { z.signal(i, syscall.SIGSTOP) }

// Thaw undoes Freeze.
func (z *ZooKeeperEnsemble) Thaw(i int) { z.signal(i, syscall.SIGCONT) }

func (z *ZooKeeperEnsemble) signal(i int, s syscall.Signal) {
	z.t.Helper()
	m := z.members[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.process.signal(s); err != nil {
		z.t.Fatal(err)
	}
}

// Kill terminates server i with SIGKILL.
func (z *ZooKeeperEnsemble) Kill(i int) {
	m := z.members[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	m.process.kill()
}

// Restart restarts server i with the same ports and data.
func (z *ZooKeeperEnsemble) Restart(i int) {
	z.t.Helper()
	z.Kill(i)
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	err := errPortTaken
	for errors.Is(err, errPortTaken) && ctx.Err() == nil {
		if err = z.launch(i); err == nil {
			err = z.awaitReady(i)
		}
	}
	if err != nil {
		z.t.Fatal(err)
	}
}

func (z *ZooKeeperEnsemble) close() {
	if z.group != nil {
		if z.t.Failed() {
			for i := range z.members {
				z.t.Logf("log tail of zookeeper at %s:\n%s", z.Addr(i), z.logTail(i))
			}
		}
		z.group.End()
	}
	os.RemoveAll(z.dir)
}

func (z *ZooKeeperEnsemble) log(i int) string { return filepath.Join(z.dir, fmt.Sprint(i+1), "log") }

func (z *ZooKeeperEnsemble) logTail(i int) string {
	text, _ := os.ReadFile(z.log(i))
	return string(text[max(0, len(text)-2000):])
}
