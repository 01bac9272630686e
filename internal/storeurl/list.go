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

// Split trims raw and splits it into space-separated URLs. A directory name may contain spaces, as
// may a MySQL password, so raw is split only if every word begins with a scheme, and it is not a DSN.
func Split(raw string) []string {
	raw = input.Value(raw)
	all := strings.Fields(raw)
	for _, one := range all {
		scheme, _, ok := strings.Cut(one, ":")
		if !ok || !looksLikeScheme(strings.ToLower(scheme)) {
			return []string{raw}
		}
	}
	if _, _, isMySQL := asMySQL(raw); isMySQL || len(all) == 0 {
		return []string{raw}
	}
	return all
}

// parseEach parses a quorum with one URL per server. The servers may differ in password, TLS and
// database, but must agree on the settings of the quorum as a whole.
func parseEach(all []string) (URL, error) {
	u := URL{Kind: Redlock, Scheme: "redlock"}
	for i, raw := range all {
		one, err := ParseOne(raw)
		if err == nil {
			err = one.checkMember()
		}
		if err != nil {
			return URL{}, fmt.Errorf("URL %d of %d: %w", i+1, len(all), err)
		}
		u.members = append(u.members, one)
		u.Hosts = append(u.Hosts, one.Addr)
	}
	first := u.members[0]
	for i, one := range u.members {
		if one.keyspace() != first.keyspace() || one.TTL != first.TTL {
			return URL{}, fmt.Errorf("URLs 1 and %d differ in prefix, key_template, plain or ttl, which must be the same on all servers", i+1)
		}
		u.password.isInline = u.password.isInline || one.Inline()
		if err := errors.Join(mergeSetting("longest_ttl", &u.LongestTTL, one.LongestTTL), mergeSetting("node_timeout", &u.NodeTimeout, one.NodeTimeout)); err != nil {
			return URL{}, err
		}
	}
	u.Prefix, u.HasPrefix, u.KeyTemplate, u.Plain, u.TTL, u.User = first.Prefix, first.HasPrefix, first.KeyTemplate, first.Plain, first.TTL, first.User
	return u, nil
}

// mergeSetting takes a quorum-wide setting from whichever URL specifies it.
func mergeSetting(parameter string, all *time.Duration, one time.Duration) error {
	if *all != 0 && one != 0 && *all != one {
		return fmt.Errorf("the parameter %s must be the same on all servers; specify it in only one URL", parameter)
	}
	*all = max(*all, one)
	return nil
}

// checkMember rejects a URL that cannot be a member of a quorum.
func (u URL) checkMember() error {
	switch {
	case u.Kind != Redis:
		return fmt.Errorf("each URL in a list must name a single Redis server, such as redis://HOST; %s: is not allowed", u.Scheme)
	case u.RequiresReplicas():
		return errRedlockReplicas
	}
	return nil
}

type keyspace struct {
	prefix   string
	has      bool
	template string
	plain    bool
}

func (u URL) keyspace() keyspace {
	return keyspace{prefix: u.Prefix, has: u.HasPrefix, template: u.KeyTemplate, plain: u.Plain}
}

// Servers returns one URL for each server of a quorum.
func (u URL) Servers() []URL {
	if len(u.members) > 0 {
		return slices.Clone(u.members)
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
//
// A variable may itself contain env:NAME, as the REDLATCH_URL of a job's step does.
func Expand(raw string) (expanded string, variables []string, err error) {
	expanded, variables, err = expandOnce(raw)
	if err != nil {
		return "", nil, err
	}
	expanded, inner, err := expandOnce(expanded)
	return expanded, append(variables, inner...), err
}

func expandOnce(raw string) (expanded string, variables []string, err error) {
	all := Split(raw)
	for i, one := range all {
		name, ok := strings.CutPrefix(one, "env:")
		if !ok {
			continue
		}
		// A job passes its steps this form, which adds a key template without copying the password.
		name, template, hasTemplate := strings.Cut(name, "?"+keyTemplateParameter)
		if strings.ContainsAny(name, ":/@") { // probably env:$NAME, expanded by the shell
			return "", nil, errors.New("env: must be followed by a variable's name, not its value")
		}
		all[i] = input.Value(os.Getenv(name))
		if all[i] == "" {
			return "", nil, fmt.Errorf("env:%s: that variable is not set", name)
		}
		if hasTemplate {
			all[i] = withEscapedKeyTemplate(all[i], template)
		}
		variables = append(variables, name)
	}
	if len(variables) == 0 {
		return raw, nil, nil
	}
	return strings.Join(all, " "), variables, nil
}
