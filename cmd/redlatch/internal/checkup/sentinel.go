package checkup

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// SentinelStatus is what one Sentinel says of the master.
type SentinelStatus struct {
	Name  string
	About map[string]string
	Err   error
}

func (w SentinelStatus) master() string { return net.JoinHostPort(w.About["ip"], w.About["port"]) }

// GatherSentinel asks one.
func GatherSentinel(ctx context.Context, name string, c *redis.SentinelClient, service string) SentinelStatus {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	about, err := c.Master(ctx, service).Result()
	return SentinelStatus{name, about, err}
}

// Sentinels is what is found of those that watch a master.
func Sentinels(all []SentinelStatus, t Requirements) []Finding {
	var found []Finding
	var first *SentinelStatus
	for i, w := range all {
		var one Finding
		switch {
		case w.Err != nil:
			one = warn("check the host, the port and the service's name", "it does not name the master: %v", w.Err)
		case first == nil:
			first = &all[i]
			continue
		case w.master() != first.master():
			one = fail("wait until they agree", "it names another master than %s, %s", first.Name, w.master())
		default:
			continue
		}
		one.Check, one.Server = "sentinel", w.Name
		found = append(found, one)
	}
	if first == nil {
		none := fail("check the hosts, the ports and the service's name", "none names a master")
		none.Check = "sentinels"
		return append(found, none)
	}
	about := fields(first.About)
	failover := unknown("", "the Sentinel does not report down-after-milliseconds")
	if after, known := about.number("down-after-milliseconds"); known {
		failover = checkFailOver(time.Duration(after)*time.Millisecond+2*time.Second, t)
	}
	replicas, _ := about.number("num-slaves")
	return append(found,
		named("sentinels", checkWatch(about)),
		named("fail-over", failover),
		named("strict", checkWaits(fmt.Sprintf("there are %d replicas", replicas), t)))
}

func named(check string, f Finding) Finding {
	f.Check = check
	return f
}

func checkWatch(about fields) Finding {
	enough, _ := about.number("quorum")
	others, _ := about.number("num-other-sentinels")
	replicas, _ := about.number("num-slaves")
	switch all := others + 1; {
	case strings.Contains(about["flags"], "down"):
		return fail("see the master's log", "they take the master for down (%s)", about["flags"])
	case replicas == 0:
		return warn("connect a replica to the master", "the master has no replica: nobody can take its place")
	case all < 3:
		return warn("run three, on machines of their own", "%d: with one that fails there is no fail-over", all)
	case enough <= all/2:
		return warn("SENTINEL SET NAME quorum "+strconv.FormatInt(all/2+1, 10), "%d of %d are enough to take the master for down", enough, all)
	default:
		return ok("%d, of which %d have to agree before there is a fail-over", all, enough)
	}
}

// checkFailOver compares how long nobody answers with how long a lease lasts without an
// answer.
func checkFailOver(takes time.Duration, t Requirements) Finding {
	if takes > t.TTL {
		return warn("use longer leases (--ttl), or let the master be missed sooner", "it takes some %v: leases of %v that are held run out before it ends", takes, t.TTL)
	}
	return ok("it takes some %v, and a lease is %v", takes, t.TTL)
}

// checkWaits is whether a fail-over can forget a lock.
func checkWaits(what string, t Requirements) Finding {
	if t.Replicas == 0 {
		return warn("?replicas=all, in a cluster the number that each master has; or redlock://; or compare fences where it matters",
			"%s, and locks wait for none: a fail-over can give a lock to two", what)
	}
	return ok("%s, and locks wait for them", what)
}
