package storeurl

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/redlatch/redlatch/internal/input"
)

var errUnknownParameter = errors.New("unknown parameter")

func (q *mysqlQuery) addAll(query string) error {
	var common []string
	afterPassword := false // what follows an unescaped '&' in the password must not be quoted
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		name, encoded, _ := strings.Cut(pair, "=")
		if slices.Contains(services[MySQL].accepted, name) {
			common = append(common, pair)
			continue
		}
		value, encodingErr := url.PathUnescape(encoded)
		switch err := q.add(name, value); {
		case errors.Is(err, errUnknownParameter) && isMySQLTuning(normalize(name)):
			q.url.limitConns(normalize(name), value)
		case errors.Is(err, errUnknownParameter) && afterPassword:
			return errors.New("a parameter after the password is unknown: put the password last to see its name, and write '&' in the password as %26")
		case errors.Is(err, errUnknownParameter):
			return q.url.unknown(name)
		case encodingErr != nil || input.Control(value):
			return fmt.Errorf("the value of %s is not percent-encoded properly", name)
		case err != nil:
			return fmt.Errorf("the parameter %s: %w", name, err)
		}
		afterPassword = afterPassword || isPassword(normalize(name))
	}
	return q.url.parameters(strings.Join(common, "&"))
}

// add applies one parameter. Its error must not quote the value.
func (q *mysqlQuery) add(name, value string) error {
	switch normalize(name) {
	case "user":
		return setOnce(&q.url.User, value)
	case "password", "passwd":
		return q.url.setPassword(inlineSecret(value))
	case "database", "db", "dbname":
		return setOnce(&q.url.Database, value)
	case "socket", "unixsocket", "socketpath", "localsocket":
		return setOnce(&q.socket, value)
	case "allowcleartextpasswords", "enablecleartextplugin":
		allow, err := parseSwitch(value)
		if allow {
			q.cleartext = name
		}
		return err
	case "allownativepasswords":
		allow, err := parseSwitch(value)
		q.url.NoNativePassword = !allow
		return err
	case "authplugin", "defaultauthenticationplugin":
		if !isAutomaticPlugin(value) {
			return notSupported("the server selects the plugin; for mysql_clear_password, use allowCleartextPasswords=true")
		}
		return nil
	case "allowpublickeyretrieval":
		if allow, _ := parseSwitch(value); !allow {
			return notSupported("a connection without TLS requests the key; use ssl-mode=VERIFY_IDENTITY instead")
		}
		return nil
	case "initcommand":
		if !onlySetsVariables(value) {
			return notSupported("no statement is run, and only one that sets variables can be ignored")
		}
		return nil
	case "host", "port":
		return notSupported("put the host and the port before the database")
	case "readdefaultfile", "readdefaultgroup", "optionfiles":
		return notSupported("option files are not read; use password_file= for the password")
	case "password1", "password2", "password3":
		return notSupported("use an account with one authentication factor")
	case "prefix":
		return notSupported("use --namespace")
	}
	return q.addTLS(name, value)
}

func setOnce(setting *string, value string) error {
	if *setting != "" && *setting != value {
		return errors.New("conflicts with another part of the URL")
	}
	*setting = value
	return nil
}

func notSupported(remedy string) error { return errors.New("not supported: " + remedy) }

// isAutomaticPlugin reports whether the driver uses the authentication plugin whenever the server
// requests it.
func isAutomaticPlugin(name string) bool {
	name = strings.ToLower(name)
	return name == "mysql_native_password" || name == "sha256_password" || strings.HasSuffix(name, "sha2_password")
}

// onlySetsVariables reports whether sql is one SET statement that leaves the privileges unchanged.
// Another statement could select a database.
func onlySetsVariables(sql string) bool {
	statement := strings.TrimSuffix(strings.ToLower(sql), ";")
	if strings.Contains(statement, ";") { // a second statement follows
		return false
	}
	setsRole := strings.Contains(statement, "role")
	return strings.HasPrefix(statement, "set") && !setsRole
}

// parseSwitch is like parseBool, and also accepts the yes and no of JDBC and SQLAlchemy.
func parseSwitch(value string) (bool, error) {
	value = strings.ToLower(value)
	switch value {
	case "yes", "on":
		return true, nil
	case "no", "off":
		return false, nil
	}
	return parseBool(value)
}

// isMySQLTuning is like isPostgresTuning. It includes options that redlatch never enables, such as
// allowAllFiles and multiStatements.
func isMySQLTuning(name string) bool {
	const words = `stmt rows result metadata column blob clob date time zone bool tinyint unicode character collation compress packet
		infile warning exception deadlock tcp sqlmode sessionstate`
	const names = `allowallfiles allowfallbacktoplaintext allowoldpasswords checkconnliveness connectionattributes interpolateparams loc
		rejectreadonly sessionvariables failoverreadonly nullcatalogmeanscurrent nulldatabasemeanscurrent createdatabaseifnotexist
		useinformationschema usereadaheadinput useusageadvisor profilesql gatherperfmetrics jdbccomplianttruncation interactiveclient
		databaseterm permitmysqlscheme clientflag clientflags programname connattrs raw usepure echo atomicrequests maxoverflow
		disableserversidecursors foreignkeychecks serverversion supportbignumbers bignumberstrings`
	return slices.Contains(strings.Fields(names), name) || hasTuningWord(name, slices.Concat(tuningWords, strings.Fields(words)))
}
