// Package bubble runs redisstore and go-redis against miniredis, which executes the real Lua
// scripts, in the virtual time of testing/synctest. Leases and fallback timers that last minutes
// are tested in milliseconds, over slow and failing connections.
//
// It covers more production code than verify/sim and is faster than verify/torture, which uses real
// servers. It is not deterministic: reusing a seed only makes a failure likely to recur. Process
// and server failures are not covered.
package bubble
