// Package protocol implements the atomic operations of redisstore on the server: what each call
// sends, and what its response means. It keeps no state about claims. Package redisstore chooses the
// keys, decides when to call, and waits.
//
// Start with [Operations] in ops.go, then read scripts/join.lua and scripts/leave.lua.
//
//	script.go, scripts/    the operations in Lua; run.go sends a script
//	transaction*.go        the same operations with WATCH and MULTI, for plain mode
//	reply.go               responses and seals; inspect.go and shares.go parse a whole queue
//	formats.go             lock keys that belong to another library
//	replicas.go            WAIT after a write
//	client.go, cluster.go  the kinds of go-redis client; migration.go renews in a migrating slot
//	errors.go              the codes of server errors, whose wording differs between versions
//
// Most tests are in redisstore, which runs the operations on real servers.
package protocol
