package storeurl

import (
	"net/url"
	"slices"
	"strings"
)

// asMySQL reports whether raw names a MySQL database. If so, it returns the equivalent
// SCHEME://[user:password@]host/DATABASE?query, in which the user and password are percent-encoded.
func asMySQL(raw string) (scheme, rest string, ok bool) {
	scheme, rest, hasScheme := strings.Cut(raw, "://")
	scheme = strings.ToLower(scheme)
	base, _, _ := strings.Cut(strings.TrimPrefix(scheme, "jdbc:"), "+") // SQLAlchemy appends the driver
	if strings.HasPrefix(scheme, "jdbc:") {
		base, _, _ = strings.Cut(base, ":")
	}
	if hasScheme && slices.Contains([]string{"mysql", "mariadb", "mysql2", "trilogy", "mysqlgis", "mysql-connector", "prometheus_mysql"}, base) && !strings.Contains(scheme, "@") {
		if converted, ok := fromDSN(rest, false); ok && !strings.HasPrefix(scheme, "jdbc:") {
			rest = converted
		}
		return scheme, escapeLogin(rest), true
	}
	// What looks like a scheme in a DSN is its user, unless the text has another meaning.
	user, password, _ := strings.Cut(raw, ":")
	if strings.HasPrefix(password, "//") || slices.Contains([]string{"file", "env", "jdbc"}, strings.ToLower(user)) {
		return "", "", false
	}
	rest, ok = fromDSN(raw, true)
	return "mysql", escapeLogin(rest), ok
}

// fromDSN converts [user[:password]@]tcp(host)/DATABASE?query, the format of go-sql-driver/mysql,
// whose user and password are not encoded. If allowDefault is set, tcp(host) may be omitted after
// the '@'.
func fromDSN(dsn string, allowDefault bool) (rest string, ok bool) {
	const defaultHost = "127.0.0.1"
	login, rest := "", dsn
	if userinfo, afterLogin, hasLogin := strings.CutLast(dsn, "@"); hasLogin {
		user, password, hasPassword := strings.Cut(userinfo, ":")
		if strings.ContainsAny(user, "/(") { // the '@' is in the path or the query
			return "", false
		}
		login, rest = escape(user), afterLogin
		if hasPassword {
			login += ":" + escape(password)
		}
		login += "@"
	}
	network, rest := cutAny(rest, "(/")
	address := ""
	if inside, hasAddress := strings.CutPrefix(rest, "("); hasAddress {
		address, rest, ok = strings.Cut(inside, ")")
		if !ok {
			address, rest = "(", "" // rejected as a host
		}
	} else if !allowDefault || login == "" || rest == "" {
		return "", false
	}
	switch network {
	case "unix":
		return login + escape(address) + rest, true
	case "tcp", "tcp4", "tcp6", "":
		if address == "" || address[0] == ':' {
			address = defaultHost + address
		}
		return login + address + rest, network != "" || login != "" || !ok
	}
	return "", false
}

// escapeLogin encodes '@' and '#' in the user and password parameters, where JDBC allows them.
func escapeLogin(rest string) string {
	return editQuery(rest, func(name, pair string) string {
		if name == "user" || isPassword(name) {
			return strings.NewReplacer("@", "%40", "#", "%23").Replace(pair)
		}
		return pair
	})
}

// dropPassword removes the password parameter.
func dropPassword(rest string) string {
	return editQuery(rest, func(name, pair string) string {
		if isPassword(name) {
			return ""
		}
		return pair
	})
}

func isPassword(name string) bool { return name == "password" || name == "passwd" }

// editQuery replaces each NAME=VALUE pair in the query of raw. The name is normalized.
func editQuery(raw string, edit func(name, pair string) string) string {
	head, query, ok := strings.Cut(raw, "?")
	if !ok {
		return raw
	}
	pairs := strings.Split(query, "&")
	for i, pair := range pairs {
		name, _, _ := strings.Cut(pair, "=")
		pairs[i] = edit(normalize(name), pair)
	}
	return head + "?" + strings.Join(pairs, "&")
}

// escape percent-encodes any part of a URL.
func escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
