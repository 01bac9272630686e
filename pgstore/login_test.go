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
	directory, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer directory.Close()
	go func() {
		for {
			conn, err := directory.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	server := servertest.Postgres(t)
	rules := fmt.Sprintf("host all checked 127.0.0.1/32 ldap ldapserver=127.0.0.1 ldapport=%d ldapprefix=\"cn=\"\n", directory.Addr().(*net.TCPAddr).Port) +
		"host all rejected 127.0.0.1/32 reject\nhost all postgres 127.0.0.1/32 trust\nlocal all all trust\n"
	if err := os.WriteFile(strings.TrimSpace(server.Query("SHOW hba_file")), []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	server.Restart()
	for user, pauses := range map[string]bool{"checked": true, "rejected": false, "unlisted": false} {
		config, paused := startLoginPause(t, with(server.URL(), "password=first&user="+user))
		if _, err := pgx.ConnectConfig(t.Context(), config); state(err) != "28000" || paused() != pauses {
			t.Errorf("%s: the login returned %v, and paused is %v", user, err, paused())
		}
	}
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
