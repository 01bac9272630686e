package storeurl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// sslModeAliases maps the values that other drivers use to libpq's modes.
var sslModeAliases = map[string]string{
	"": "require", "true": "require", "1": "require", "no-verify": "require", "false": "disable", "0": "disable",
	"verifyca": "verify-ca", "verifyfull": "verify-full",
}

// postgresTLS records which parameter, if any, made each request.
type postgresTLS struct{ encrypt, verify, skipVerify string }

func (q *postgresQuery) addTLS(name, value string) error {
	mode := cmp.Or(sslModeAliases[strings.ToLower(value)], strings.ToLower(value))
	switch normalize(name) {
	case "sslmode":
		if value == "" {
			return nil
		}
		// As in JDBC and node-postgres, sslmode overrides a preceding ssl=true or ssl=false.
		if q.setBy["sslmode"] == "ssl" && q.settings["sslmode"] == "disable" {
			delete(q.setBy, "sslmode")
		}
		if q.tls.encrypt == "ssl" && mode == "disable" {
			q.tls.encrypt = ""
		}
		return q.set("sslmode", name, mode)
	case "ssl", "requiressl":
		if mode == "require" {
			q.tls.encrypt = name
		} else if normalize(name) == "ssl" {
			return q.set("sslmode", name, mode)
		}
	case "sslaccept": // Prisma
		if value != "accept_invalid_certs" {
			q.tls.verify = cmp.Or(q.tls.verify, name)
		}
	case "tlsca":
		q.tls.verify = name
		return q.set("sslrootcert", name, value)
	case "tlscert":
		q.tls.verify = name
		return q.set("sslcert", name, value)
	case "tlskey":
		return q.set("sslkey", name, value)
	case "skipverify":
		skip, err := parseBool(value)
		switch {
		case err != nil:
			return fmt.Errorf("the parameter %s: %w", name, err)
		case skip:
			q.tls.skipVerify = name
		default:
			q.tls.verify = name
		}
	}
	return nil
}

// resolveTLS sets sslmode so that it satisfies every TLS parameter, whatever their order.
func (q *postgresQuery) resolveTLS() error {
	mode := q.settings["sslmode"]
	if mode == "disable" && q.tls.verify == "sslaccept" {
		q.tls.verify = "" // Prisma ignores it without TLS
	}
	requiredBy := cmp.Or(q.tls.verify, q.tls.encrypt, q.tls.skipVerify)
	switch {
	case requiredBy == "":
	case mode == "disable":
		return conflict(q.setBy["sslmode"], requiredBy)
	case !slices.Contains([]string{"", "allow", "prefer", "require"}, mode): // already verifies
		if q.tls.skipVerify != "" {
			return conflict(q.setBy["sslmode"], q.tls.skipVerify)
		}
	case q.tls.verify != "" && q.tls.skipVerify == "":
		q.settings["sslmode"] = "verify-full"
	default:
		q.settings["sslmode"] = "require"
	}
	return nil
}
