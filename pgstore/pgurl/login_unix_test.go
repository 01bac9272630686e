//go:build unix

package pgurl_test

import (
	"fmt"
	"log"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/stores"
)

// public has a CA that stands for the system's roots. Its server's certificate names only localhost.
var public servertest.Certs

// TestMain sets the system's roots, which a process loads only once.
func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "redlatch-roots")
	if err != nil {
		log.Fatal(err)
	}
	if public, err = servertest.WriteHostCerts(dir); err != nil {
		log.Fatal(err)
	}
	if err := os.Setenv("SSL_CERT_FILE", public.CA); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func contentsOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// loginServer starts a server that has the public certificate, and requires a password of the role app.
func loginServer(t *testing.T) *servertest.PostgresServer {
	t.Helper()
	server := servertest.Postgres(t)
	server.Query("CREATE ROLE app SUPERUSER LOGIN")
	server.Query("ALTER SYSTEM SET ssl = on")
	server.Query("ALTER SYSTEM SET password_encryption = 'scram-sha-256'")
	dir := server.Query("SHOW data_directory")
	info, err := os.Stat(dir)
	must(t, err)
	for name, text := range map[string]string{
		"server.crt":  contentsOf(t, public.ServerCert),
		"server.key":  contentsOf(t, public.ServerKey),
		"pg_hba.conf": "host all app all scram-sha-256\n" + contentsOf(t, filepath.Join(dir, "pg_hba.conf")),
	} {
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path, []byte(text), 0o600))
		must(t, os.Chown(path, int(info.Sys().(*syscall.Stat_t).Uid), -1))
	}
	server.Restart()
	return server
}

// lock acquires a new lock in the store at rawURL, which has a query.
func lock(t *testing.T, rawURL string) error {
	t.Helper()
	store, err := stores.Open(t.Context(), rawURL+"&dial_timeout=10m", stores.Options{})
	must(t, err)
	defer store.Close()
	id := lease.NewID()
	_, err = store.Join(t.Context(), fmt.Sprint(id), lease.Claim{ID: id, TTL: servertest.Patience})
	return err
}

func TestLogin(t *testing.T) {
	server := loginServer(t)
	t.Run("password is prepared as by the server", func(t *testing.T) {
		for _, password := range []string{"Käse€§12", "k7µQx9", "m²-Preis"} {
			server.Query("ALTER ROLE app PASSWORD U&'" + escapeUnicode(password) + "'")
			login := url.UserPassword("app", password).String()
			if err := lock(t, "postgres://"+login+"@"+server.Addr()+"/postgres?sslmode=disable"); err != nil {
				t.Errorf("%s: %v", password, err)
			}
		}
	})
	t.Run("host name is ignored only with a CA file", func(t *testing.T) { testHostnameCheck(t, server) })
}

// escapeUnicode makes a literal independent of the encoding that psql takes from the locale.
func escapeUnicode(text string) string {
	var escaped strings.Builder
	for _, r := range text {
		fmt.Fprintf(&escaped, `\%04x`, r)
	}
	return escaped.String()
}

func testHostnameCheck(t *testing.T, server *servertest.PostgresServer) {
	services := filepath.Join(t.TempDir(), "services")
	must(t, os.WriteFile(services, []byte("[locks]\nsslmode=verify-ca\n"), 0o600))
	home := t.TempDir()
	must(t, os.Mkdir(filepath.Join(home, ".postgresql"), 0o700))
	must(t, os.Symlink(public.CA, filepath.Join(home, ".postgresql", "root.crt")))
	private, err := servertest.WriteHostCerts(t.TempDir())
	must(t, err)
	t.Setenv("HOME", t.TempDir())
	t.Setenv("PGSERVICEFILE", services)

	// A setting is a parameter of the URL or, if its name is in upper case, an environment variable.
	try := func(t *testing.T, hosts string, settings ...string) error {
		rawURL := "postgres://postgres@" + hosts + "/postgres?application_name=test"
		for _, setting := range settings {
			if name, value, _ := strings.Cut(setting, "="); name == strings.ToUpper(name) {
				t.Setenv(name, value)
			} else {
				rawURL += "&" + setting
			}
		}
		return lock(t, rawURL)
	}
	unlisted, listed := server.Addr(), strings.Replace(server.Addr(), "127.0.0.1", "localhost", 1)
	for _, mode := range []string{
		"sslmode=verify-ca", "sslmode=VerifyCA", "ssl-mode=verify-ca", "ssl=verify-ca", "sslmode=verify-ca&sslaccept=strict",
		"sslmode=verify-ca&skip_verify=false", "sslmode=verify-ca&sslsni=0", "PGSSLMODE=verify-ca", "PGSERVICE=locks",
	} {
		t.Run(mode, func(t *testing.T) {
			if err := try(t, unlisted, mode); err == nil || !strings.Contains(err.Error(), "tls_ca") {
				t.Errorf("without a CA file: got %v, want an error that names tls_ca", err)
			}
			must(t, try(t, listed, mode))
			must(t, try(t, unlisted, mode, "sslrootcert="+public.CA))
			if err := try(t, listed, mode, "sslrootcert="+private.CA); err == nil || !strings.Contains(err.Error(), "unknown authority") {
				t.Errorf("with another CA: got %v, want an unknown authority", err)
			}
		})
	}
	for name, settings := range map[string][]string{
		"tls_ca":           {"sslmode=verify-ca", "tls_ca=" + public.CA},
		"PGSSLROOTCERT":    {"sslmode=verify-ca", "PGSSLROOTCERT=" + public.CA},
		"root.crt":         {"sslmode=verify-ca", "HOME=" + home},
		"require and a CA": {"sslmode=require", "sslrootcert=" + public.CA},
	} {
		t.Run(name, func(t *testing.T) { must(t, try(t, unlisted, settings...)) })
	}
	for _, settings := range [][]string{
		{"sslmode=verify-ca", "sslrootcert=system"}, {"sslmode=verify-ca", "tls_ca=system"}, {"sslmode=require", "PGSSLROOTCERT=system"},
	} {
		t.Run(settings[1], func(t *testing.T) {
			if err := try(t, unlisted, settings...); err == nil || !strings.Contains(err.Error(), "cannot validate certificate for 127.0.0.1") {
				t.Errorf("got %v, want an error about the host name", err)
			}
		})
	}
	t.Run("several hosts", func(t *testing.T) {
		err := try(t, unlisted+","+unlisted, "sslmode=verify-ca")
		if err == nil || strings.Count(err.Error(), "tls_ca") != strings.Count(err.Error(), "x509: ") {
			t.Errorf("got %v, want the remedy for each host", err)
		}
		must(t, try(t, unlisted+","+listed, "sslmode=verify-ca"))
	})
}
