package storeurl

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/input"
)

// Split returns the URLs that stand in a text with spaces between them. A directory's name may
// have spaces too, so each must begin as one. What surrounds the text is not part of it.
func Split(raw string) []string {
	raw = input.Value(raw)
	all := strings.Fields(raw)
	for _, one := range all {
		scheme, _, ok := strings.Cut(one, ":")
		if !ok || !looksLikeScheme(strings.ToLower(scheme)) {
			return []string{raw}
		}
	}
	if len(all) == 0 {
		return []string{raw}
	}
	return all
}

// parseEach reads the URLs of a quorum's servers, which differ in more than their address: in
// the password, TLS or the database. What is the whole quorum's has to be the same in all.
func parseEach(all []string) (URL, error) {
	u := URL{Kind: Redlock, Scheme: "redlock"}
	for i, raw := range all {
		one, err := ParseOne(raw)
		if err == nil {
			err = one.alone()
		}
		if err != nil {
			return URL{}, fmt.Errorf("number %d of %d: %w", i+1, len(all), err)
		}
		u.each = append(u.each, one)
		u.Hosts = append(u.Hosts, one.Addr)
	}
	first := u.each[0]
	for i, one := range u.each {
		if one.keyspace() != first.keyspace() || one.TTL != first.TTL {
			return URL{}, fmt.Errorf("numbers 1 and %d differ in prefix, key_template, plain or ttl, which are the same on all servers", i+1)
		}
		u.password.argv = u.password.argv || one.Inline()
		if err := errors.Join(same("longest_ttl", &u.LongestTTL, one.LongestTTL), same("node_timeout", &u.NodeTimeout, one.NodeTimeout)); err != nil {
			return URL{}, err
		}
	}
	u.Prefix, u.HasPrefix, u.KeyTemplate, u.Plain, u.TTL, u.User = first.Prefix, first.HasPrefix, first.KeyTemplate, first.Plain, first.TTL, first.User
	return u, nil
}

// same takes what the whole quorum has in common from whichever URL says it.
func same(parameter string, all *time.Duration, one time.Duration) error {
	if *all != 0 && one != 0 && *all != one {
		return fmt.Errorf("the parameter %s: it is the same on all servers; say it in one of the URLs", parameter)
	}
	*all = max(*all, one)
	return nil
}

// alone refuses what cannot be one server of several.
func (u URL) alone() error {
	switch {
	case u.Kind != Redis:
		return fmt.Errorf("of several servers each is one: redis://HOST and its kind, not %s:", u.Scheme)
	case u.Replicas != 0:
		return errors.New("replicas: the servers of a redlock have none; their majority is what replicas are for")
	}
	return nil
}

type keyspace struct {
	prefix   string
	has      bool
	template string
	plain    bool
}

func (u URL) keyspace() keyspace { return keyspace{u.Prefix, u.HasPrefix, u.KeyTemplate, u.Plain} }

// Servers are the URLs of a quorum's servers.
func (u URL) Servers() []URL {
	if len(u.each) > 0 {
		return slices.Clone(u.each)
	}
	var all []URL
	for _, host := range u.Hosts {
		one := u
		one.Addr = host
		all = append(all, one)
	}
	return all
}

// Expand replaces each env:NAME in raw with the contents of that variable, and returns the names.
func Expand(raw string) (expanded string, variables []string, err error) {
	all := Split(raw)
	for i, one := range all {
		name, ok := strings.CutPrefix(one, "env:")
		if !ok {
			continue
		}
		if strings.ContainsAny(name, ":/@") { // probably env:$NAME, expanded by the shell
			return "", nil, errors.New("env: must be followed by a variable's name, not its value")
		}
		if all[i] = input.Value(os.Getenv(name)); all[i] == "" {
			return "", nil, fmt.Errorf("env:%s: that variable is not set", name)
		}
		variables = append(variables, name)
	}
	if len(variables) == 0 {
		return raw, nil, nil
	}
	return strings.Join(all, " "), variables, nil
}
