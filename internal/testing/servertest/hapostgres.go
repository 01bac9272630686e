//go:build unix

package servertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// An HAPostgresConfig describes an [HAPostgres].
type HAPostgresConfig struct {
	Certs          Certs
	User, Password string        // a login role, which is created without privileges
	Latency        time.Duration // one way, between the primary and the standby
}

// HAPostgres is a PostgreSQL primary with a synchronous standby, behind an address that follows
// failovers. Its user must connect with TLS and SCRAM. Its methods are not safe for concurrent use.
type HAPostgres struct {
	Primary     *PostgresServer
	Replication *Link // from the standby to the primary

	t       testing.TB
	config  HAPostgresConfig
	standby *PostgresServer
	front   *Link // from clients to the primary
}

const haPostgresHBA = `host all,replication postgres 127.0.0.1/32 trust
hostssl all all 127.0.0.1/32 scram-sha-256
`

// Standbys inherit these settings, so a promoted standby is also synchronous.
const haPostgresSettings = `ssl = on
synchronous_standby_names = 'standby'
wal_keep_size = 256MB
wal_retrieve_retry_interval = 100ms
`

// NewHAPostgres starts servers that run until the test ends.
func NewHAPostgres(t testing.TB, config HAPostgresConfig) *HAPostgres {
	t.Helper()
	s := Postgres(t)
	h := &HAPostgres{Primary: s, t: t, config: config, front: NewLink(t, s.Addr(), 0)}
	s.Query(fmt.Sprintf("SET password_encryption = 'scram-sha-256'; CREATE ROLE %s LOGIN PASSWORD '%s'", config.User, config.Password))
	h.install(s.data(), map[string]string{"pg_hba.conf": haPostgresHBA, "postgresql.auto.conf": haPostgresSettings})
	s.Query("SELECT pg_reload_conf()")
	h.standby, h.Replication = h.newStandby(s)
	h.AwaitStandby()
	return h
}

// Addr returns the address of the current primary, as localhost:port.
func (h *HAPostgres) Addr() string { return fmt.Sprint("localhost:", h.front.Port()) }

// AwaitStandby waits until the standby acknowledges commits.
func (h *HAPostgres) AwaitStandby() {
	h.t.Helper()
	Eventually(h.t, startTimeout, "a synchronous standby", func() bool {
		return h.Primary.Query("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == "1"
	})
}

// PrepareFailover starts a replacement for the standby and returns a function that crashes the
// primary and promotes the standby. The slow part comes first so that leases outlast the failover.
func (h *HAPostgres) PrepareFailover() (failOver func()) {
	h.t.Helper()
	next, link := h.newStandby(h.standby)
	return func() {
		h.Primary.close()
		h.Primary.group = nil // close runs again at cleanup, when the group's ID may have been reused
		h.Replication.close()
		h.Primary, h.standby, h.Replication = h.standby, next, link
		if h.Primary.Query(fmt.Sprintf("SELECT pg_promote(true, %d)", startTimeout/time.Second)) != "t" {
			h.t.Fatal("promotion of the standby timed out")
		}
		h.front.Redirect(h.Primary.Addr())
		h.AwaitStandby()
	}
}

func (h *HAPostgres) newStandby(upstream *PostgresServer) (*PostgresServer, *Link) {
	h.t.Helper()
	link := NewLink(h.t, upstream.Addr(), h.config.Latency)
	// The backup itself must not connect as "standby", or it could acknowledge commits.
	s := upstream.Replica()
	s.Query(fmt.Sprintf("ALTER SYSTEM SET primary_conninfo = 'host=127.0.0.1 port=%d user=postgres sslmode=disable application_name=standby'", link.Port()))
	s.Query("SELECT pg_reload_conf()")
	return s, link
}

const haBouncerSettings = `[databases]
* = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
pool_mode = transaction
auth_type = scram-sha-256
auth_file = users.txt
client_tls_sslmode = require
client_tls_cert_file = server.crt
client_tls_key_file = server.key
server_tls_sslmode = require
server_login_retry = 1
`

// Bouncer starts pgbouncer in transaction mode in front of the current primary, with TLS, SCRAM and
// default pool sizes. It returns the address, as localhost:port.
func (h *HAPostgres) Bouncer() string {
	h.t.Helper()
	port, err := freePort()
	if err != nil {
		h.t.Fatal(err)
	}
	dir, err := os.MkdirTemp(tempRoot(), "redlatch")
	if err != nil {
		h.t.Fatal(err)
	}
	group, err := NewGroup(dir)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { group.End(); os.RemoveAll(dir) })
	group.as = h.Primary.group.as
	h.install(dir, map[string]string{
		"pgbouncer.ini": fmt.Sprintf(haBouncerSettings, h.front.Port(), port),
		"users.txt":     fmt.Sprintf("%q %q\n", h.config.User, h.config.Password),
	})
	output, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		h.t.Fatal(err)
	}
	defer output.Close()
	program, err := findProgram("pgbouncer")
	if err != nil {
		h.t.Fatal(err)
	}
	p, err := group.start(output, dir, nil, program, "pgbouncer.ini")
	if err != nil {
		h.t.Fatal(err)
	}
	exited, log := false, ""
	Eventually(h.t, startTimeout, "pgbouncer to start", func() bool {
		select {
		case <-p.exited:
			exited = true
		default:
		}
		data, _ := os.ReadFile(output.Name())
		log = string(data)
		return exited || strings.Contains(log, "LOG process up")
	})
	if exited && strings.Contains(log, "already in use") { // another process took the port first
		return h.Bouncer()
	}
	if exited {
		h.t.Fatalf("pgbouncer exited:\n%s", log)
	}
	printBouncerLogOnFailure(h.t, output.Name())
	return fmt.Sprint("localhost:", port)
}

// install writes the files, the server certificate and its key to dir, for the servers' system user.
func (h *HAPostgres) install(dir string, files map[string]string) {
	h.t.Helper()
	cert, certErr := os.ReadFile(h.config.Certs.ServerCert)
	key, keyErr := os.ReadFile(h.config.Certs.ServerKey)
	files["server.crt"], files["server.key"] = string(cert), string(key)
	err := errors.Join(certErr, keyErr, h.chown(dir))
	for name, text := range files {
		file := filepath.Join(dir, name)
		err = errors.Join(err, os.WriteFile(file, []byte(text), 0o600), h.chown(file))
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *HAPostgres) chown(path string) error {
	if user := h.Primary.group.as; user != nil {
		return os.Chown(path, int(user.Uid), int(user.Gid))
	}
	return nil
}
