package pgstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// startLoginPause returns a configuration that pauses rejected logins, and a function that reports
// whether they are paused.
func startLoginPause(t *testing.T, address string) (*pgx.ConnConfig, func() bool) {
	config, err := pgxpool.ParseConfig(address)
	if err != nil {
		t.Fatal(err)
	}
	pauseRejectedLogins(config)
	return config.ConnConfig, func() bool { return errors.Is(config.BeforeConnect(context.Background(), nil), errLoginPaused) }
}

func TestPoolersRejectionOfAPasswordPausesLogins(t *testing.T) {
	t.Parallel()
	directory, err := os.MkdirTemp("", "users")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(directory) })
	users := filepath.Join(directory, "users.txt")
	// The pooler may run as another user.
	if err := errors.Join(os.Chmod(directory, 0o755), os.WriteFile(users, []byte(`"postgres" "second"`+"\n"), 0o644)); err != nil {
		t.Fatal(err)
	}
	for _, method := range []string{"md5", "scram-sha-256", "plain"} {
		address := postgres.BouncerWith(t, "auth_type = "+method+"\nauth_file = "+users)
		config, paused := startLoginPause(t, with(address, "password=first"))
		if _, err := pgx.ConnectConfig(t.Context(), config); state(err) != protocol || !paused() {
			t.Errorf("%s: the login returned %v, and paused is %v", method, err, paused())
		}
	}
}

// The server reports all of these rejections with one SQLSTATE. Only the first has checked a password.
// After the others, the next attempt of the same login can succeed, as with sslmode=prefer.
func TestDirectorysRejectionPausesLogins(t *testing.T) {
	t.Parallel()
	server := servertest.Postgres(t)
	setRules := func(method string) {
		rules := "host all checked 127.0.0.1/32 " + method + "\n" +
			"host all rejected 127.0.0.1/32 reject\nhost all postgres 127.0.0.1/32 trust\nlocal all all trust\n"
		if err := os.WriteFile(strings.TrimSpace(server.Query("SHOW hba_file")), []byte(rules), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	setRules(failingLDAP(t))
	invalidRules := server.Query("SELECT count(*) FROM pg_hba_file_rules WHERE error IS NOT NULL")
	if lacksLDAP := strings.TrimSpace(invalidRules) != "0"; lacksLDAP {
		setRules(failingRADIUS(t))
	}
	server.Restart()
	for user, pauses := range map[string]bool{"checked": true, "rejected": false, "unlisted": false} {
		config, paused := startLoginPause(t, with(server.URL(), "password=first&user="+user))
		if _, err := pgx.ConnectConfig(t.Context(), config); state(err) != "28000" || paused() != pauses {
			t.Errorf("%s: the login returned %v, and paused is %v", user, err, paused())
		}
	}
}

// failingLDAP returns a method for pg_hba.conf whose server closes every connection.
func failingLDAP(t *testing.T) string {
	directory, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { directory.Close() })
	go func() {
		for {
			conn, err := directory.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	return fmt.Sprintf(`ldap ldapserver=127.0.0.1 ldapport=%d ldapprefix="cn="`, directory.Addr().(*net.TCPAddr).Port)
}

// failingRADIUS returns a method for pg_hba.conf whose server never responds. PostgreSQL waits 3 s for it.
func failingRADIUS(t *testing.T) string {
	directory, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { directory.Close() })
	return fmt.Sprintf("radius radiusservers=127.0.0.1 radiusports=%d radiussecrets=secret", directory.LocalAddr().(*net.UDPAddr).Port)
}

func TestPoolersOtherErrorsDoNotPauseLogins(t *testing.T) {
	for _, message := range []string{
		"SSL required",
		"no more connections allowed (max_client_conn)",
		"query_wait_timeout",
		"server conn crashed?",
		"server login has been failing, try again later (server_login_retry)",
		"no such database: shop",
		`bind message supplies 1 parameters, but prepared statement "" requires 2`,
	} {
		config, paused := startLoginPause(t, postgres.URL())
		config.OnPgError(nil, &pgconn.PgError{Severity: "FATAL", Code: protocol, Message: message})
		if paused() {
			t.Errorf("%q paused logins", message)
		}
	}
}
