package storeurl

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"strings"

	"github.com/redlatch/redlatch/internal/input"
)

var errOneHost = errors.New("specify one host, the primary or a proxy that routes to it, as HOST:PORT, tcp(HOST:PORT) or unix(SOCKET)")

// mysqlQuery collects the parameters of a MySQL URL.
type mysqlQuery struct {
	url       *URL
	scheme    string // as given, because it identifies the client library
	socket    string
	cleartext string // the parameter that allows cleartext passwords
	tls       mysqlTLS
}

// mysql parses a result of asMySQL. Every parameter is honored, known to be irrelevant, or rejected
// by name.
func (u *URL) mysql(scheme, rest string) error {
	switch {
	case strings.Contains(scheme, "+srv"):
		return errors.New("+srv is not supported: specify the primary's host and port instead of a DNS SRV name")
	case strings.Contains(scheme, "+ssl"):
		return errors.New("+ssl is not supported: remove it, and add ssl-mode=VERIFY_IDENTITY")
	}
	authority, path, query, err := u.parts("//" + rest)
	if err != nil {
		return err
	}
	if strings.ContainsAny(authority, ",()=;&") || strings.Count(scheme, ":") > 1 { // such as jdbc:mysql:replication
		return errOneHost
	}
	q := mysqlQuery{url: u, scheme: scheme, tls: mysqlTLS{most: verifyIdentity}}
	if host, err := url.PathUnescape(authority); err == nil && strings.HasPrefix(host, "/") {
		q.socket, authority = host, ""
	} else if i := strings.LastIndex(path, "/"); authority == "" && strings.HasPrefix(path, "//") { // django-environ
		q.socket, path = strings.TrimPrefix(path[:i], "/"), path[i:]
	}
	path = strings.TrimPrefix(path, "/")
	u.Database, err = url.PathUnescape(path)
	if err != nil || input.Control(u.Database+q.socket) || strings.ContainsAny(path, "/=") {
		return errors.New("the database name is not percent-encoded properly, or a '?' is missing before the parameters")
	}
	if err := cmp.Or(q.addAll(query), q.resolveTLS()); err != nil {
		return err
	}
	if u.Database == "" {
		return errors.New("the database is missing")
	}
	if q.socket != "" {
		if !isLocal(authority) { // clients disagree on which of the two to use
			return errors.New("a socket conflicts with a host other than localhost: remove one of them")
		}
		u.Addr, u.Socket = q.socket, true
		return nil
	}
	return u.address(authority, services[MySQL].port)
}

// isLocal reports whether the host in host[:port] is empty, localhost or a loopback address.
func isLocal(authority string) bool {
	host := (&url.URL{Host: authority}).Hostname()
	return host == "" || strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}
