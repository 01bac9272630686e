package checkup

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
)

// check is one thing to look at.
type check struct {
	name string
	look func(f *Facts) Finding
}

// checks are those of a server that answers, in the order in which somebody would repair.
var checks = []check{
	{"version", checkVersion},
	{"mode", checkMode},
	{"role", checkRole},
	{"scripts", checkScripts},
	{"rights", checkGrants},
	{trial, func(f *Facts) Finding { return checkTrial(f.Trial) }},
	{messages, checkPubSub},
	{"maxmemory-policy", checkPolicy},
	{"memory", checkMemory},
	{"persistence", checkPersistence},
	{"disk", checkDisk},
	{"uptime", checkUptime},
	{"replicas", checkReplicas},
	{"sentinel", checkSentinel},
	{"maxclients", checkClients},
	{"rtt", checkRTT},
	{"clock", checkClock},
}

// Redis is what is found of a server.
func Redis(f *Facts) []Finding {
	if f.Reach != nil {
		answers := broken(f.Reach)
		answers.Check = "connect"
		return []Finding{answers}
	}
	answers := ok("it answers, and knows the user")
	answers.Check = "connect"
	found := []Finding{answers}
	for _, c := range checks {
		if (c.name == trial || c.name == messages) && f.Requirements.Cluster {
			continue // the cluster as a whole is tried
		}
		one := c.look(f)
		one.Check = c.name
		found = append(found, one)
	}
	return found
}

// untold is for what only INFO says.
func (f *Facts) untold(what string) Finding {
	switch {
	case redis.HasErrorPrefix(f.InfoErr, "NOPERM"):
		return unknown(f.Grants.fix("+info"), "INFO is denied (%v): see in the server's console %s", f.InfoErr, what)
	case f.InfoErr != nil:
		return unknown("", "INFO is not answered (%v): see in the server's console %s", f.InfoErr, what)
	}
	return unknown("", "INFO does not say: see in the server's console %s", what)
}

// set is how settings are changed, now and for the server's next start.
func (f *Facts) set(settings ...string) string {
	var commands []string
	for _, s := range settings {
		commands = append(commands, "CONFIG SET "+s)
	}
	if f.fileless() {
		return strings.Join(commands, "; ") + "; and in the redis.conf of its next start: " + strings.Join(settings, ", ")
	}
	return strings.Join(append(commands, "CONFIG REWRITE"), "; ")
}

// lasting is the same for a value that somebody has to choose.
func (f *Facts) lasting() string {
	if f.fileless() {
		return "in the redis.conf of its next start too"
	}
	return "CONFIG REWRITE"
}

// fileless reports that the server was started without a redis.conf: it refuses CONFIG REWRITE.
func (f *Facts) fileless() bool {
	file, known := f.Info["config_file"]
	return known && file == ""
}

func checkMode(f *Facts) Finding {
	mode, known := f.Info.first("redis_mode", "server_mode")
	switch {
	case mode == "sentinel":
		return fail("use redis+sentinel://HOSTS/SERVICE", "this is a Sentinel, which keeps no locks")
	case f.Requirements.Cluster:
		return ok("one master of a cluster")
	case f.Info["cluster_enabled"] == "1", mode == "cluster":
		return fail("use redis+cluster://", "this is one server of a Redis Cluster: names whose slots are on others cannot be locked here")
	case !known:
		return f.untold("whether it is part of a cluster")
	}
	return ok("one server by itself")
}

func checkRole(f *Facts) Finding {
	role, known := f.Info["role"]
	master := net.JoinHostPort(f.Info["master_host"], f.Info["master_port"])
	switch {
	case !known:
		return f.untold("whether it is a master")
	case role == "master":
		return ok("a master")
	}
	return fail("give the address of its master: "+lease.Printable(master), "a replica (%s), which takes no locks and forgets what its master does", role)
}

func checkScripts(f *Facts) Finding {
	grant := f.Grants.fix("+eval", "+evalsha")
	switch {
	case f.Requirements.Plain && unanswered(f.Transactions):
		return broken(f.Transactions) // which says nothing about rights
	case !f.Requirements.Plain && unanswered(f.Scripts):
		return broken(f.Scripts)
	case f.Requirements.Plain && f.Transactions == nil:
		return ok("plain mode sends none, and its transactions are carried out")
	case f.Requirements.Plain:
		return fail(f.Grants.fix("+multi", "+exec", "+watch", "+unwatch"), "plain mode needs transactions, and the server refuses them: %v", f.Transactions)
	case f.Scripts == nil:
		return ok("they are carried out")
	case f.Transactions == nil:
		return fail(grant+", or add ?plain=true to the URL", "the server refuses them: %v; it takes transactions, with which plain mode makes do", f.Scripts)
	}
	return fail(grant, "the server refuses them: %v; plain mode would need transactions, and it refuses those too: %v", f.Scripts, f.Transactions)
}

func checkPolicy(f *Facts) Finding {
	policy, known := f.Info.first("maxmemory_policy")
	if !known {
		policy, known = f.Config.first("maxmemory-policy")
	}
	fix := f.set("maxmemory-policy noeviction")
	limit, limited := f.limit()
	switch {
	case !known:
		return f.untold("that maxmemory-policy is noeviction")
	case policy == "noeviction":
		return ok("noeviction: no lock is thrown away for room")
	case limited && limit == 0:
		return warn(fix, "%s: as soon as somebody sets maxmemory, the server may evict a lock that is held", policy)
	}
	return fail(fix, "%s: the server may evict a lock that is held, and give it to somebody else", policy)
}

// limit is the server's maxmemory; 0 is none.
func (f *Facts) limit() (bytes int64, known bool) {
	if bytes, known = f.Info.number("maxmemory"); known {
		return bytes, true
	}
	return f.Config.number("maxmemory")
}

// Of what is bounded, so much in use leaves little head-room.
const little = 90 // percent

func checkMemory(f *Facts) Finding {
	limit, limited := f.limit()
	used, counted := f.Info.number("used_memory")
	fix := "CONFIG SET maxmemory, to more, and " + f.lasting() + "; or move what is not a lock to another server"
	switch {
	case !limited || !counted:
		return f.untold("how much of its memory is in use")
	case limit == 0:
		return ok("%s in use, without a limit", size(used))
	case used >= limit:
		return fail(fix, "%s in use of %s: nobody new gets a lock", size(used), size(limit))
	case used >= limit/100*little:
		return warn(fix, "%s in use of %s: when it is full nobody new gets a lock", size(used), size(limit))
	}
	return ok("%s in use of %s", size(used), size(limit))
}

func size(bytes int64) string {
	if bytes < 1<<20 {
		return fmt.Sprintf("%d KiB", bytes>>10)
	}
	return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20))
}

func checkPersistence(f *Facts) Finding {
	aof, known := f.Info["aof_enabled"]
	fsync := f.Config["appendfsync"]
	fix := f.set("appendonly yes", "appendfsync always")
	switch {
	case !known:
		return f.untold("whether each write is on disk before it is answered (appendonly yes, appendfsync always)")
	case f.Requirements.quorum() && aof != "1":
		return ok("none: after a restart it has no vote for %v", f.Requirements.LongestTTL)
	case aof != "1" && f.Config["save"] != "":
		return warn(fix, "snapshots only (save %s): a restart may forget every lock since the last one, and give it to somebody else", f.Config["save"])
	case aof != "1":
		return warn(fix, "no appendonly file: a restart may forget every lock, and give it to somebody else")
	case fsync == "":
		return unknown(fix, "an appendonly file, but CONFIG GET is refused: see in the server's console whether appendfsync is always")
	case fsync == "always":
		return ok("every write is on disk before it is answered")
	case f.Requirements.quorum():
		return ok("appendfsync %s: after a restart it has no vote for %v", fsync, f.Requirements.LongestTTL)
	}
	return warn(f.set("appendfsync always"), "appendfsync %s: when the machine crashes the locks of the last moments may be forgotten, and given to somebody else", fsync)
}

// checkDisk looks for a server that has stopped taking writes, or will, because it cannot
// keep them.
func checkDisk(f *Facts) Finding {
	aof, known := f.Info["aof_last_write_status"]
	snapshot := f.Info["rdb_last_bgsave_status"]
	save, told := f.Config["save"]
	const fix = "see the server's log; the disk may be full"
	switch {
	case !known:
		return f.untold("whether it can write its disk")
	case aof != "ok":
		return fail(fix, "the last write to the appendonly file failed (%s): the server refuses changes", aof)
	case snapshot == "ok":
		return ok("the last writes went well")
	case f.Config["stop-writes-on-bgsave-error"] == "no", told && save == "":
		return warn(fix, "the last snapshot failed (%s)", snapshot)
	}
	return fail(fix, "the last snapshot failed (%s): the server refuses changes", snapshot)
}

func checkUptime(f *Facts) Finding {
	up := f.Node.Uptime
	switch {
	case f.NodeErr != nil && f.Requirements.quorum():
		return fail(f.Grants.fix("+info", "+time"), "it does not say since when it is up (%v), and has no vote", f.NodeErr)
	case f.NodeErr != nil:
		return unknown(f.Grants.fix("+info", "+time"), "it does not say since when it is up: %v", f.NodeErr)
	case f.Node.Durable:
		return ok("up for %v, and it has what it acknowledged before", up)
	case f.Requirements.quorum() && !f.votes():
		return warn(wait(f.Requirements.LongestTTL-up), "up for %v: it has no vote before %v, for it may have forgotten locks", up, f.Requirements.LongestTTL)
	case f.Requirements.quorum():
		return ok("up for %v, and has a vote", up)
	case up < f.Requirements.TTL:
		return warn(wait(f.Requirements.TTL-up), "up for %v: it may have forgotten locks that others had for up to %v before", up, f.Requirements.TTL)
	}
	return ok("up for %v, longer than a lease of %v", up, f.Requirements.TTL)
}

func wait(d time.Duration) string { return fmt.Sprintf("wait %v", d) }

// votes reports whether a quorum counts the server: as the quorum itself decides it.
func (f *Facts) votes() bool {
	return f.Reach == nil && f.NodeErr == nil && (f.Node.Durable || f.Node.Uptime >= f.Requirements.LongestTTL)
}

func checkReplicas(f *Facts) Finding {
	n, known := f.Info.number("connected_slaves")
	if !known {
		return f.untold("whether it has replicas")
	}
	if f.Requirements.Replicas != 0 {
		return checkStrict(n, f.Requirements.Replicas)
	}
	var late []string
	for _, key := range slices.Sorted(maps.Keys(f.Info)) {
		if replica := f.Info[key]; strings.HasPrefix(key, "slave") && strings.Contains(replica, "state=") && !strings.Contains(replica, "state=online") {
			late = append(late, replica)
		}
	}
	good, bound := f.Info.number("min_slaves_good_slaves") // is there only where a number is set
	least, _ := f.Config.number("min-replicas-to-write")
	fix := f.set("min-replicas-to-write 1")
	switch {
	case bound && good < max(least, 1):
		return fail("bring the replicas back, or "+f.set("min-replicas-to-write 0"), "%d replicas are well, and min-replicas-to-write wants %d: the server refuses changes", good, max(least, 1))
	case n == 0:
		return ok("none, so there is no fail-over that could forget a lock")
	case len(late) > 0:
		return warn("see the log of that replica", "%d of %d replicas are not online: %s", len(late), n, strings.Join(late, "; "))
	case !bound:
		return warn(fix, "%d online, and min-replicas-to-write is 0: a fail-over can forget a lock, and a master that is cut off goes on giving them", n)
	}
	return ok("%d online, and without them the server gives no locks; a fail-over can still forget one that was just given (?replicas=all)", n)
}

// checkStrict is for locks that wait for replicas.
func checkStrict(have int64, want int) Finding {
	all := want == redisstore.AllReplicas
	switch least := max(int64(want), 1); {
	case have < least:
		return fail("connect more, or ask for fewer with ?replicas=", "%d, and locks wait for %d: none is given", have, least)
	case !all && have > least:
		return warn("?replicas=all in the URL, or that number", "%d, and locks wait for %d: a fail-over can forget one", have, least)
	}
	return ok("%d, and locks wait for all of them", have)
}

func checkSentinel(f *Facts) Finding {
	switch {
	case f.Requirements.Sentinel:
		return ok("the URL finds the master through the Sentinels")
	case f.SentinelsErr != nil && f.Info["connected_slaves"] == "0":
		return ok("the server has no replica that a Sentinel could promote")
	case f.SentinelsErr != nil:
		return unknown(f.Grants.fix("+pubsub|numsub"), "cannot determine whether Sentinels monitor this server: %v", f.SentinelsErr)
	case f.Sentinels == 0:
		return ok("no Sentinel monitors this server")
	}
	return warn("use redis+sentinel://HOSTS/SERVICE",
		"Sentinels watch it (%d): after a fail-over the master has another address, and may have forgotten a lock", f.Sentinels)
}

func checkClients(f *Facts) Finding {
	used, counted := f.Info.number("connected_clients")
	most, known := f.Info.number("maxclients")
	if !known {
		most, known = f.Config.number("maxclients")
	}
	if !counted || !known {
		return f.untold("how many connections it still takes")
	}
	if used*100 >= most*little {
		return warn("CONFIG SET maxclients, to more, and "+f.lasting()+"; or close what nobody uses (CLIENT LIST)", "%d of %d connections are in use: the server takes no more than that", used, most)
	}
	return ok("%d of %d connections are in use", used, most)
}
