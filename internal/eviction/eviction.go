// Package eviction decides whether a Redis server is likely to evict locks. The store and redlatch
// doctor share these rules.
package eviction

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// SafePolicy is the only maxmemory-policy that keeps locks. They have an expiry, so the volatile
// policies evict them too.
const SafePolicy = "noeviction"

// NearLimit reports whether at least 90% of a memory limit is in use. A limit of 0 is no limit.
func NearLimit(used, limit int64) bool { return limit > 0 && used >= limit/100*90 }

// Assess returns the risk of a server, and the reason if it is high. The function field returns a
// field of INFO, or "" if it is missing. A missing field never lowers the risk.
func Assess(field func(name string) string) (risk driver.Risk, reason string) {
	policy := field("maxmemory_policy")
	evicted, evictedErr := strconv.ParseInt(field("evicted_keys"), 10, 64)
	used, usedErr := strconv.ParseInt(field("used_memory"), 10, 64)
	limit, limitErr := strconv.ParseInt(field("maxmemory"), 10, 64)
	setting := "its maxmemory-policy is " + lease.Printable(cmp.Or(policy, "unknown"))
	switch {
	case policy == SafePolicy:
		return driver.RiskLow, ""
	case evicted > 0:
		return driver.RiskHigh, fmt.Sprintf("%s, and it has evicted %d keys", setting, evicted)
	case policy == "":
		return driver.RiskUnknown, ""
	case NearLimit(used, limit):
		return driver.RiskHigh, fmt.Sprintf("%s, and its memory is %d%% full", setting, used*100/limit)
	case cmp.Or(evictedErr, usedErr, limitErr) != nil:
		return driver.RiskUnknown, ""
	}
	return driver.RiskLow, ""
}

// State describes a server that is full and evicts keys.
type State struct {
	Reason string

	// SparesLocks means that the server evicts other keys first. Renewals keep a lock recently used,
	// whereas nothing touches the record of a job.
	SparesLocks bool
}

// enoughCandidates is how many keys an LRU policy must have to choose from, so that it spares a new one.
const enoughCandidates = 1000

// isFull reports whether a server is as full as one that evicts keys. Such a server stays at its limit,
// except for the buffers that its clients have just freed. The count of evictions can be months old.
func isFull(used, limit int64) bool {
	const buffers = 1 << 20
	return NearLimit(used, limit) && used+buffers >= limit/100*98
}

// Evicting returns nil unless a server is full and has evicted keys. field reads info, the output of INFO.
func Evicting(info string, field func(name string) string) *State {
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(field(name), 10, 64) // a missing field is no reason to refuse
		return n
	}
	risk, reason := Assess(field)
	if risk != driver.RiskHigh || number("evicted_keys") == 0 || !isFull(number("used_memory"), number("maxmemory")) {
		return nil
	}
	policy, candidates := field("maxmemory_policy"), 0
	for line := range strings.Lines(info) {
		var db, keys, volatile int
		if _, err := fmt.Sscanf(line, "db%d:keys=%d,expires=%d", &db, &keys, &volatile); err != nil {
			continue
		}
		if strings.HasPrefix(policy, "volatile-") {
			keys = volatile
		}
		candidates += keys
	}
	return &State{Reason: reason, SparesLocks: strings.HasSuffix(policy, "-lru") && candidates >= enoughCandidates}
}

type acceptKey struct{}

// Accept returns a context for a claim that an evicting server must not refuse, until end is called. A
// hold inherits the values of its context, so the exception must end with the acquisition.
func Accept(ctx context.Context) (_ context.Context, end func()) {
	ended := new(atomic.Bool)
	return context.WithValue(ctx, acceptKey{}, ended), func() { ended.Store(true) }
}

// Accepted reports whether [Accept] applies to ctx.
func Accepted(ctx context.Context) bool {
	ended, ok := ctx.Value(acceptKey{}).(*atomic.Bool)
	return ok && !ended.Load()
}
