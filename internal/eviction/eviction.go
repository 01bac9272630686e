// Package eviction decides whether a Redis server is likely to evict locks. The store and redlatch
// doctor share this rule.
package eviction

import (
	"cmp"
	"fmt"
	"strconv"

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
