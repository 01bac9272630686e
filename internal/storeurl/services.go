package storeurl

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/input"
)

// services lists the default port and the accepted parameters of each store other than Redis.
var services = map[Kind]struct {
	port  string
	takes []string
}{
	Etcd:      {"2379", slices.Concat(login, secured, []string{"ttl"})},
	ZooKeeper: {"2181", slices.Concat(login, secured, []string{"session", "tick", "ttl"})},
	Postgres:  {"5432", slices.Concat(login, []string{"dial_timeout", "ttl"})},
}

var (
	login   = []string{"username", "password_file", "password_env"}
	secured = []string{"tls_ca", "tls_cert", "tls_key", "skip_verify"}
)

// ensemble reads hosts, and behind them the node or key below which all locks are.
func (u *URL) ensemble(rest string) error {
	authority, path, query, err := u.parts(rest)
	if err != nil {
		return err
	}
	for host := range strings.SplitSeq(authority, ",") {
		if err := u.address(host, services[u.Kind].port); err != nil {
			return err
		}
		if slices.Contains(u.Hosts, u.Addr) {
			return errors.New("a host stands there twice")
		}
		u.Hosts = append(u.Hosts, u.Addr)
	}
	u.Addr = strings.Join(u.Hosts, ",")
	if u.Root, err = url.PathUnescape(strings.TrimSuffix(path, "/")); err != nil || input.Control(u.Root) {
		return errors.New("what follows the hosts is not percent-encoded properly")
	}
	return u.parameters(query)
}

// parts takes a URL apart, and its user and password out.
func (u *URL) parts(rest string) (authority, path, query string, err error) {
	rest, ok := strings.CutPrefix(rest, "//")
	if !ok {
		return "", "", "", errors.New("'//' is missing after the scheme")
	}
	authority, rest = cutAny(rest, "/?#")
	// An '@' behind the authority is the end of a password that has one of / ? # in it.
	if strings.Contains(rest, "@") {
		return "", "", "", errPassword
	}
	path = rest
	if i := strings.IndexAny(rest, "?#"); i >= 0 {
		if rest[i] == '#' || strings.Contains(rest, "#") {
			return "", "", "", errors.New("it has a '#' in it, which nothing in a store's URL uses; percent-encode it if it belongs to the password")
		}
		path, query = rest[:i], rest[i+1:]
	}
	if i := strings.LastIndex(authority, "@"); i >= 0 {
		if err := u.userinfo(authority[:i]); err != nil {
			return "", "", "", err
		}
		authority = authority[i+1:]
	}
	return authority, path, query, nil
}

// fitsKind refuses a parameter that the service has no use for.
func (u *URL) fitsKind(name string) error {
	service, ok := services[u.Kind]
	switch {
	case ok && !slices.Contains(service.takes, name):
		return fmt.Errorf("unknown parameter; %s:// takes %s", u.Scheme, strings.Join(service.takes, ", "))
	case !ok && (name == "session" || name == "tick"):
		return errors.New("it belongs to zk://")
	}
	return nil
}

// IsRedis reports whether the locks are keys of Redis servers.
func (u URL) IsRedis() bool {
	switch u.Kind {
	case Redis, Sentinel, Cluster, Redlock:
		return true
	}
	return false
}

func (u *URL) session(v string) (err error) {
	u.Session, err = length(v)
	if err == nil && u.Session < time.Second {
		err = errors.New("servers take a second at least, and mostly four")
	}
	return err
}

// EtcdPrefix returns the key prefix that the URL's path selects, or "" for the default.
func (u URL) EtcdPrefix() string {
	if u.Root == "" {
		return ""
	}
	return strings.TrimPrefix(u.Root, "/") + "/"
}
