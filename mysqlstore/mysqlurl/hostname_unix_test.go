//go:build unix

package mysqlurl_test

import (
	"log"
	"os"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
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

func TestHostnameIsIgnoredOnlyWithACAFileOrOnRequest(t *testing.T) {
	t.Parallel()
	private, err := servertest.WriteHostCerts(t.TempDir())
	must(t, err)
	server := servertest.MySQL(t, servertest.MySQLConfig{TLS: &public})
	for _, unlisted := range []string{
		server.URL() + "?ssl-mode=VERIFY_CA",
		server.URL() + "?sslmode=verify-ca",
		server.URL() + "?ssl=verify_ca",
		server.URL() + "?sslaccept=verify-ca",
		server.URL() + "?ssl-mode=VERIFY_CA&skip_verify=false",
		server.URL() + "?ssl_verify_cert=true",
		server.URL() + "?verifyServerCertificate=true",
		"jdbc:mysql://" + server.Addr() + "/test?user=root&useSSL=true&verifyServerCertificate=true",
		"jdbc:mariadb://" + server.Addr() + "/test?user=root&sslMode=verify-ca",
		"mysql+pymysql://root@" + server.Addr() + "/test?ssl-mode=VERIFY_CA",
		"root@tcp(" + server.Addr() + ")/test?tls=verify-ca",
	} {
		listed := strings.Replace(unlisted, "127.0.0.1", "localhost", 1)
		check(t, map[string]string{
			unlisted: "tls_ca",
			listed:   "",

			unlisted + "&ssl-ca=" + public.CA: "",
			listed + "&ssl-ca=" + private.CA:  "unknown authority",

			unlisted + "&ssl_verify_identity=false": "",
			unlisted + "&ssl_check_hostname=false":  "",
		})
	}
}
