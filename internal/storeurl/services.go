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
	port     string
	accepted []string
}{
	Etcd:      {"2379", slices.Concat(loginParameters, tlsParameters, []string{"ttl"})},
	ZooKeeper: {"2181", slices.Concat(loginParameters, tlsParameters, []string{"session", "tick", "ttl"})},
	Postgres:  {"5432", slices.Concat(loginParameters, []string{"dial_timeout", "ttl"})},
	MySQL:     {"3306", slices.Concat(loginParameters, []string{"dial_timeout", "ttl"})},
}

var (
	loginParameters = []string{"username", "password_file", "password_env"}
	tlsParameters   = []string{"tls_ca", "tls_cert", "tls_key", "skip_verify"}
)

// ensemble parses an etcd or ZooKeeper URL: a list of hosts, then the root of all locks.
func (u *URL) ensemble(rest string) error {
	authority, path, query, err := u.parts(rest)
	if err != nil {
		return err
	}
	if err := u.setHosts(strings.Split(authority, ","), services[u.Kind].port); err != nil {
		return err
	}
	u.Root, err = url.PathUnescape(strings.TrimSuffix(path, "/"))
	if err != nil || input.Control(u.Root) {
		return errors.New("the path is not percent-encoded properly")
	}
	return u.parameters(query)
}

// parts splits the text after the scheme, and stores the user and password in u.
func (u *URL) parts(rest string) (authority, path, query string, err error) {
	rest, ok := strings.CutPrefix(rest, "//")
	if !ok {
		return "", "", "", errNoSlashes
	}
	authority, rest = cutAny(rest, "/?#")
	// An '@' after the authority ends a password that contains '/', '?' or '#'.
	if strings.Contains(rest, "@") {
		return "", "", "", errPassword
	}
	path = rest
	if i := strings.IndexAny(rest, "?#"); i >= 0 {
		if rest[i] == '#' || strings.Contains(rest, "#") {
			return "", "", "", errors.New("unexpected '#': percent-encode it if it is part of the password")
		}
		path, query = rest[:i], rest[i+1:]
	}
	if userinfo, hosts, ok := strings.CutLast(authority, "@"); ok {
		if err := u.userinfo(userinfo); err != nil {
			return "", "", "", err
		}
		authority = hosts
	}
	return authority, path, query, nil
}

// checkApplies rejects a parameter that does not apply to this kind of store.
func (u *URL) checkApplies(name string) error {
	service, ok := services[u.Kind]
	switch {
	case ok && !slices.Contains(service.accepted, name):
		return fmt.Errorf("unknown parameter; %s:// takes %s", u.Scheme, strings.Join(service.accepted, ", "))
	case !ok && (name == "session" || name == "tick"):
		return errors.New("applies only to zk://")
	}
	return nil
}

// IsRedis reports whether the URL names any Redis topology.
func (u URL) IsRedis() bool {
	switch u.Kind {
	case Redis, Sentinel, Cluster, Redlock:
		return true
	}
	return false
}

func (u *URL) session(v string) (err error) {
	u.Session, err = parseDuration(v)
	if err == nil && u.Session < time.Second {
		err = errors.New("must be at least 1s; most servers require 4s")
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
