package storeurl

import (
	"slices"
	"strconv"
	"strings"
)

// isPostgresTuning reports whether a parameter, given by its normalized name, only tunes the
// application's pool, driver or queries. Such a parameter is ignored, except by limitConns.
func isPostgresTuning(name string) bool {
	return slices.Contains(tuningNames, name) || hasTuningWord(name, tuningWords)
}

// limitConns lowers u.MaxConns if a tuning parameter limits the application's pool. Other values than
// positive numbers are ignored, because some drivers use them for "no limit".
func (u *URL) limitConns(name, value string) {
	const names = "pool poolsize poolmax poolmaxconns maxpoolsize maximumpoolsize connectionlimit max maxconns maxopenconns maxactiveconns maxconnections"
	n, err := strconv.Atoi(value)
	if err == nil && n > 0 && (u.MaxConns == 0 || n < u.MaxConns) && slices.Contains(strings.Fields(names), name) {
		u.MaxConns = n
	}
}

func hasTuningWord(name string, words []string) bool {
	inName := func(word string) bool { return strings.Contains(name, word) }
	onlyTunes := slices.ContainsFunc(words, inName) && !slices.ContainsFunc(sensitiveWords, inName)
	return onlyTunes || strings.HasSuffix(name, "timeout")
}

// Drivers have hundreds of tuning parameters, so most are recognized by a word in their name, unless
// another word suggests that they affect the location of the locks or the security of the connection.
var (
	tuningWords = strings.Fields(`
		pool conns connections idle lifetime maxage timeout interval keepalive healthcheck retry retries reconnect backoff
		cache buffer size limit prepare statement query queries batch fetch binary cursor transaction isolation commit
		encoding charset timezone logger logging loglevel messages errordetail migration serverversion workmem parallel`)
	sensitiveWords = strings.Fields(`ssl tls gss krb cert crypt auth pass token user role host addr port socket schema searchpath dbname`)
)

var tuningNames = slices.Concat(
	// libpq, pgx and server settings
	strings.Fields(`applicationname fallbackapplicationname loadbalancehosts sslcompression sslkeylogfile gsslib gssdelegation
		prefersimpleprotocol datestyle intervalstyle extrafloatdigits jit byteaoutput standardconformingstrings randompagecost`),
	// JDBC
	strings.Fields(`autosave cleanupsavepoints stringtype useunicode tcpnodelay hostrecheckseconds readonly readonlymode
		protocolversion unknownlength escapesyntaxcallmode disablecolumnsanitiser groupstartupparameters hideunprivilegedobjects
		quotereturningidentifiers jaaslogin`),
	// Rails and Ecto
	strings.Fields(`adapter advisorylocks reapingfrequency insertreturning template collation ctype databasetasks schemadump
		schemacachepath queuetarget`),
	// Django and SQLAlchemy
	strings.Fields(`engine atomicrequests serversidebinding maxoverflow asyncfallback echo future executemanymode usenativehstore`),
	// Npgsql
	strings.Fields(`noresetonclose multiplexing enlist logparameters persistsecurityinfo servercompatibilitymode
		loadtablecomposites arraynullabilitymode`),
	// Prisma and other Node.js clients
	strings.Fields(`pgbouncer min max maxuses maxpipeline debug uselibpqcompat`),
	// Hosting providers and database GUIs
	strings.Fields(`supa workaround statuscolor env name safemodelevel advancedsafemodelevel driverversion lazyload`),
)
