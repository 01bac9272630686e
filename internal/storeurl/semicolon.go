package storeurl

import (
	"cmp"
	"net/url"
	"os"
	"slices"
	"strings"
)

// hasUnmetTLS reports whether a parameter after a semicolon asks for protection that u lacks. Such a
// parameter is part of the preceding value, so it has no effect. bare is a result of bareOne.
func (u *URL) hasUnmetTLS(bare string) bool {
	scheme, _, _ := strings.Cut(strings.ToLower(bare), "://")
	_, query, _ := strings.Cut(bare, "?")
	for pair := range strings.SplitSeq(query, "&") {
		for _, stray := range strings.Split(pair, ";")[1:] {
			name, value, _ := strings.Cut(stray, "=")
			if decoded, err := url.PathUnescape(value); err == nil {
				value = decoded
			}
			if !u.satisfies(scheme, normalize(name), value) {
				return true
			}
		}
	}
	return false
}

// satisfies reports whether u already has the protection that a parameter asks for.
func (u *URL) satisfies(scheme, name, value string) bool {
	p := lookupTLS(scheme, name)
	mode, settings := u.protection()
	if name == "sslcertreqs" {
		value, _ = skipVerify(value)
	}
	on, err := parseSwitch(value)
	switch p.role {
	case namesMode:
		if u.Kind == Postgres && name == "sslaccept" {
			// As after '&', these two modes take precedence over sslaccept.
			isOverridden := strings.Contains(u.Database, "sslmode=disable") || strings.Contains(u.Database, "sslmode=verify-ca")
			return isOverridden || mode == verifyIdentity || value == "accept_invalid_certs"
		}
		return mode >= u.modeNamed(value)
	case whenTrue:
		return !on || mode >= p.mode
	case whenFalse:
		if on {
			impliesTLS := (u.Kind == MySQL && p.mysql) || (u.Kind == Postgres && p.postgres)
			return !impliesTLS || mode >= required
		}
		return err != nil || mode >= p.mode
	case namesValue:
		asksNothing := value == "" || (p.only != "" && !strings.EqualFold(value, p.only))
		return asksNothing || (settings[p.setting] == value && mode >= p.mode)
	}
	return true
}

// modeNamed returns the weakest mode that satisfies the value of a parameter such as sslmode.
func (u *URL) modeNamed(value string) sslMode {
	on, err := parseSwitch(value)
	isOff := err == nil && !on
	switch {
	case isOff, slices.Contains([]string{"", "allow", "prefer", "preferred"}, normalize(value)):
		return disabled
	case on && u.Kind != MySQL, normalize(value) == "noverify":
		return required
	}
	var t mysqlTLS
	if err := t.setMode("", value); err != nil { // MySQL's driver accepts the name of a configuration
		return verifyIdentity
	}
	return t.least
}

// protection returns the mode that u's connections are sure to have, and their settings under the
// names in tlsTable. Optional TLS counts as disabled.
func (u *URL) protection() (sslMode, map[string]string) {
	settings := map[string]string{"tls_ca": u.CA, "tls_cert": u.Cert}
	switch {
	case u.Kind == Postgres:
		return u.postgresProtection()
	case !u.TLS, u.OptionalTLS:
		return disabled, settings
	case u.SkipVerify:
		return required, settings
	case u.SkipHostname:
		return verifyCA, settings
	}
	return verifyIdentity, settings
}

// postgresProtection is like protection. As in pgx, a variable supplies a setting that the URL lacks.
func (u *URL) postgresProtection() (sslMode, map[string]string) {
	_, encoded, _ := strings.Cut(u.Database, "?")
	query, _ := url.ParseQuery(encoded) // encoded by WithParameter
	hasService := cmp.Or(query.Get("service"), os.Getenv("PGSERVICE")) != ""
	setting := func(name string) string {
		if query.Has(name) || hasService { // a service's file overrides the variables, and is not read here
			return query.Get(name)
		}
		return os.Getenv("PG" + strings.ToUpper(name))
	}
	modes := map[string]sslMode{"require": required, "verify-ca": verifyCA, "verify-full": verifyIdentity}
	mode := modes[setting("sslmode")]
	switch ca := setting("sslrootcert"); {
	case ca == "system":
		mode = verifyIdentity
	case ca != "" && mode == required:
		mode = verifyCA
	}
	return mode, map[string]string{
		"tls_ca": setting("sslrootcert"), "tls_cert": setting("sslcert"),
		"sslcertmode": setting("sslcertmode"), "channel_binding": query.Get("channel_binding"),
	}
}
