//go:build unix

package mysqlurl_test

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/stores"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, url string) *stores.Store {
	t.Helper()
	if !strings.Contains(url, "dial_timeout") {
		url += "&dial_timeout=10m"
	}
	store, err := stores.Open(t.Context(), url, stores.Options{})
	must(t, err)
	t.Cleanup(func() { _ = store.Close() })
	return store
}

// lock acquires a new lock.
func lock(t *testing.T, store *stores.Store) error {
	t.Helper()
	id := lease.NewID()
	st, err := store.Join(t.Context(), fmt.Sprint(id), lease.Claim{ID: id, TTL: servertest.Patience})
	if err == nil && st.State != lease.Held {
		t.Fatalf("a free lock is %v", st.State)
	}
	return err
}

// check opens each URL. If it maps to a message, locking must fail with it, and not as an outage.
func check(t *testing.T, cases map[string]string) {
	t.Helper()
	for url, want := range cases {
		store := open(t, url)
		switch err := lock(t, store); {
		case want == "" && err != nil:
			t.Errorf("%s: %v", url, err)
		case want != "" && (err == nil || !strings.Contains(err.Error(), want) || driver.Outage(err) || strings.Contains(err.Error(), "Sw0rd")):
			t.Errorf("%s: got %v, want a permanent error with %q and no password", url, err, want)
		}
		must(t, store.Close())
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	certs, err := servertest.WriteHostCerts(t.TempDir())
	must(t, err)
	other, err := servertest.WriteHostCerts(t.TempDir())
	must(t, err)
	server := servertest.MySQL(t, servertest.MySQLConfig{TLS: &certs, Args: []string{"--require-secure-transport=ON"}})
	user := server.NewUser("Sw0rd", "ALL ON test.*")
	server.Query("ALTER USER " + user + " REQUIRE X509")
	byAddress := server.URL() + "?"
	byName := strings.Replace(byAddress, "127.0.0.1", "localhost", 1)
	withCert := strings.Replace(byName, "root", user+":Sw0rd", 1) + "tls_ca=" + certs.CA
	check(t, map[string]string{
		byAddress:                        "",
		byAddress + "ssl-mode=REQUIRED":  "",
		byAddress + "tls=false":          "Error ",
		byAddress + "ssl-ca=" + certs.CA: "",
		byAddress + "ssl-ca=" + other.CA: "unknown authority",
		byAddress + "sslMode=VERIFY_CA":  "x509: ",
		byAddress + "tls_ca=" + certs.CA: "cannot validate certificate for 127.0.0.1",
		byName + "tls_ca=" + certs.CA:    "",
		byName + "tls=true":              "x509: ",

		byAddress + "socket=" + server.Socket() + "&tls_ca=" + certs.CA: "",

		withCert: "Access denied",
		withCert + "&tls_cert=" + certs.ClientCert + "&tls_key=" + certs.ClientKey: "",
	})
	// Depending on timing, the client sees an alert or a closed connection.
	if err := lock(t, open(t, withCert+"&tls_cert="+other.ClientCert+"&tls_key="+other.ClientKey)); err == nil || driver.Outage(err) {
		t.Errorf("with a certificate of another CA: got %v, want a permanent error", err)
	}
}

func TestWithoutTLS(t *testing.T) {
	t.Parallel()
	const password = "Sw0rd@/:?#%41 x"
	server := servertest.MySQL(t, servertest.MySQLConfig{Args: []string{"--autocommit=0", "--completion-type=CHAIN"}})
	user, addr := server.NewUser(password, "ALL ON test.*"), server.Addr()
	check(t, map[string]string{
		user + ":" + password + "@tcp(" + addr + ")/test?autocommit=0":                        "",
		"mysql://root@unix(" + server.Socket() + ")/test?":                                    "",
		"jdbc:mysql://" + addr + "/test?user=" + user + "&password=Sw0rd@/:?#%2541%20x":       "",
		"mysql+pymysql://" + user + ":Sw0rd%40%2F%3A%3F%23%2541%20x@" + addr + "/test?echo=1": "",

		"mysql://" + user + ":Sw0rd@" + addr + "/test?": "Access denied",
		"mysql://root@" + addr + "/nowhere?":            "Unknown database",
		server.URL() + "?ssl-mode=REQUIRED":             "does not support TLS",
	})

	t.Run("rotated password", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "password")
		must(t, os.WriteFile(file, []byte("old\n"), 0o600))
		store := open(t, "mysql://"+user+"@"+addr+"/test?password_file="+file)
		if fault, ok := errors.AsType[*driver.Fault](lock(t, store)); !ok || fault.Kind != driver.Denied {
			t.Errorf("with the old password: got %v, want a denial", fault)
		}
		must(t, os.WriteFile(file, []byte(password+"\n"), 0o600))
		must(t, lock(t, store))
	})

	t.Run("connection limit", func(t *testing.T) {
		for query, limit := range map[string]int{"": 4, "pool_size=50": 4, "pool_size=2": 2, "connection_limit=1": 1} {
			user := server.NewUser("", "ALL ON test.*")
			server.Query(fmt.Sprint("ALTER USER ", user, " WITH MAX_USER_CONNECTIONS ", limit))
			store := open(t, "mysql://"+user+"@"+addr+"/test?"+query)
			errs := make([]error, 40)
			var work sync.WaitGroup
			for i := range errs {
				work.Go(func() { errs[i] = lock(t, store) })
			}
			work.Wait()
			if err := cmp.Or(errs...); err != nil {
				t.Errorf("%q: %v", query, err)
			}
		}
	})

	t.Run("outages", func(t *testing.T) {
		proxy := relay.Start(t, addr)
		proxy.Refuse(true)
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		defer silent.Close()
		for _, url := range []string{
			"mysql://" + proxy.Addr() + "/test?",
			"mysql://" + silent.Addr().String() + "/test?dial_timeout=50ms",
			"mysql:///test?socket=" + server.Socket() + ".missing",
		} {
			if err := lock(t, open(t, url)); !driver.Outage(err) {
				t.Errorf("%s: got %v, want an outage", url, err)
			}
		}
	})
}
