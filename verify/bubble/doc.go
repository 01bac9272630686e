// Package bubble has the production code of redisstore and its client library play with a
// Redis in Go (miniredis, which runs the same Lua) in virtual time, inside testing/synctest:
// leases and safety nets that take minutes are tried in milliseconds, with connections that
// are late and break.
//
// It stands between verify/sim, where the rules alone play millions of games that can be
// played again, and torture, where nothing is made up. A bubble is not deterministic: a seed
// makes a failure likely again. What it leaves out: processes, and servers that fail.
package bubble
