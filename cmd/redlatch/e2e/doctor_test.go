//go:build unix

package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/relay"
	"github.com/redlatch/redlatch/internal/servertest"
)

// checked is what the doctor says of one check.
type checked struct{ result, reason, fix string }

// doctor examines a store whose servers are well. It gives them some seconds for an answer. That is long for a server, and not for a machine
// that has too much to do: then it looks again.
func doctor(t *testing.T, store string, flags ...string) *proc {
	t.Helper()
	for began := time.Now(); ; {
		p := start(t, store, append([]string{"doctor"}, flags...)...)
		p.code()
		silent := timeoutMessage.MatchString(p.out.String())
		if !silent || time.Since(began) > patience {
			return p
		}
	}
}

// examine has what the doctor says by check, or by check and server. The exit code must be what it says comes to.
func examine(t *testing.T, store string, flags ...string) map[string]checked {
	t.Helper()
	p := doctor(t, store, append([]string{"--json", "--watch", "0.1"}, flags...)...)
	found, worst := checksOf(t, p), 0
	for _, c := range found {
		if c.result == "fail" {
			worst = codeFailed
		}
		if c.reason == "" {
			t.Errorf("a result %q without a reason", c.result)
		}
	}
	if code := p.code(); code != worst {
		t.Errorf("exit code %d, want %d; it says %q, %q", code, worst, p.out.String(), p.err.String())
	}
	return found
}

func checksOf(t *testing.T, p *proc) map[string]checked {
	t.Helper()
	doc := document(t, p.out.String())
	if doc["schema"] != "redlatch.doctor/v1" || doc["store"] == "" || doc["observed_at"] == nil {
		t.Errorf("it says %v", doc)
	}
	found := make(map[string]checked)
	for _, one := range doc["checks"].([]any) {
		c := one.(map[string]any)
		key := c["check"].(string)
		if server, ok := c["server"].(string); ok {
			key += " of " + server
		}
		fix, _ := c["fix"].(string)
		found[key] = checked{c["result"].(string), c["reason"].(string), fix}
	}
	return found
}

// turns waits until the doctor finds that of one check: a server that stands still for some seconds fails any of them.
func turns(t *testing.T, store, check, result string, flags ...string) checked {
	t.Helper()
	for began := time.Now(); ; {
		got := examine(t, store, flags...)[check]
		if got.result == result {
			return got
		}
		if time.Since(began) > patience {
			t.Errorf("%s is %+v, want %s", check, got, result)
			return got
		}
	}
}

func do(t *testing.T, server *servertest.RedisServer, command string) any {
	t.Helper()
	reply, err := server.Do(strings.Fields(command)...)
	if err != nil {
		t.Fatalf("%s: %v", command, err)
	}
	return reply
}

// repair carries out what the doctor says to, if it is a command.
func repair(t *testing.T, server *servertest.RedisServer, fix string) {
	t.Helper()
	for command := range strings.SplitSeq(fix, ";") {
		if !strings.HasPrefix(command, " and in the redis.conf") {
			do(t, server, command)
		}
	}
}

// Each state of a server turns its check, and what the doctor then says to do turns it back.
func TestDoctorSeesWhatIsWrong(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		args   []string
		broken string // commands that make it so
		check  string
		result string
		mend   string // "": what the doctor says
	}{
		"a policy that evicts":       {broken: "CONFIG SET maxmemory 1gb; CONFIG SET maxmemory-policy allkeys-lru", check: "maxmemory-policy", result: "fail"},
		"one for keys that expire":   {broken: "CONFIG SET maxmemory 1gb; CONFIG SET maxmemory-policy volatile-ttl", check: "maxmemory-policy", result: "fail"},
		"one that has no limit yet":  {broken: "CONFIG SET maxmemory-policy allkeys-lru", check: "maxmemory-policy", result: "warn"},
		"full memory":                {broken: "CONFIG SET maxmemory 1kb", check: "memory", result: "fail", mend: "CONFIG SET maxmemory 0"},
		"full memory, for a lock":    {broken: "CONFIG SET maxmemory 1kb", check: "lock", result: "fail", mend: "CONFIG SET maxmemory 0"},
		"nothing on disk":            {check: "persistence", result: "warn"},
		"a disk that is late":        {args: []string{"--appendonly", "yes"}, check: "persistence", result: "warn"},
		"replicas that are missed":   {broken: "CONFIG SET min-replicas-to-write 1", check: "replicas", result: "fail", mend: "CONFIG SET min-replicas-to-write 0"},
		"a replica":                  {broken: "REPLICAOF 127.0.0.1 1", check: "role", result: "fail", mend: "REPLICAOF NO ONE"},
		"a replica, for a lock":      {broken: "REPLICAOF 127.0.0.1 1", check: "lock", result: "fail", mend: "REPLICAOF NO ONE"},
		"scripts that are forbidden": {broken: "ACL SETUSER default -eval", check: "scripts", result: "fail", mend: "ACL SETUSER default +eval"},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			server := servertest.Redis(t, servertest.RedisConfig{Args: c.args})
			if c.broken != "" {
				turns(t, server.URL(), c.check, "ok")
				repair(t, server, c.broken)
			}
			got := turns(t, server.URL(), c.check, c.result)
			if c.mend == "" {
				c.mend = got.fix
			}
			repair(t, server, c.mend)
			turns(t, server.URL(), c.check, "ok")
		})
	}
}

// TestDoctorOfAServerWithoutWhatIsOptional: Redis 5 has no HELLO.
func TestDoctorOfAServerWithoutWhatIsOptional(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--rename-command", "HELLO", ""}})
	has(t, turns(t, server.URL(), "rights", "ok").reason, "the server has no +hello (without: connections use an older protocol)")
	turns(t, server.URL(), "lock", "ok")
}

// TestAProxyThatHangsUpIsNamed has one that answers PING and closes the connection at anything else.
func TestAProxyThatHangsUpIsNamed(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				said := make([]byte, 1024)
				for {
					n, err := c.Read(said)
					if err != nil || !strings.Contains(strings.ToUpper(string(said[:n])), "PING") {
						return
					}
					_, _ = c.Write([]byte("+PONG\r\n"))
				}
			}()
		}
	}()
	store := "redis://" + l.Addr().String()
	found := checksOf(t, start(t, store, "doctor", "--json").want(codeUnavailable))["connect"]
	if found.result != "fail" || !strings.Contains(found.reason, "proxy such as twemproxy") || !strings.Contains(found.fix, "connect directly") {
		t.Errorf("of a proxy it says %+v", found)
	}
	has(t, start(t, store, "who", "x").want(codeUnavailable).err.String(), "proxy such as twemproxy")
}

func TestDoctorWithReplicas(t *testing.T) {
	t.Parallel()
	master, replica := servertest.Redis(t, servertest.RedisConfig{}), servertest.Redis(t, servertest.RedisConfig{})
	turns(t, master.URL(), "replicas", "ok")
	_, port, _ := net.SplitHostPort(master.Addr())
	do(t, master, "CONFIG SET repl-diskless-sync-delay 0")
	do(t, replica, "REPLICAOF 127.0.0.1 "+port)
	servertest.Eventually(t, patience, "the replica to be online", func() bool {
		return strings.Contains(master.Info("replication")["slave0"], "state=online")
	})
	has(t, turns(t, replica.URL(), "role", "fail").fix, master.Addr())
	bare := turns(t, master.URL(), "replicas", "warn")
	has(t, bare.reason, "1 online", "min-replicas-to-write is 0")
	repair(t, master, bare.fix)
	servertest.Eventually(t, patience, "the replica to count", func() bool {
		return master.Info("replication")["min_slaves_good_slaves"] == "1"
	})
	turns(t, master.URL(), "replicas", "ok")
	replica.Kill()
	servertest.Eventually(t, patience, "the replica to be missed", func() bool {
		return master.Info("replication")["connected_slaves"] == "0"
	})
	turns(t, master.URL(), "replicas", "fail")
}

func TestDoctorWithADiskThatCannotBeWritten(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--enable-protected-configs", "yes", "--save", "3600 1"}})
	turns(t, server.URL(), "disk", "ok")
	snapshot := func(dir, status string) {
		do(t, server, "CONFIG SET dir "+dir)
		do(t, server, "BGSAVE")
		servertest.Eventually(t, patience, "the snapshot to end", func() bool {
			return server.Info("persistence")["rdb_last_bgsave_status"] == status
		})
	}
	snapshot("/proc", "err")
	found := examine(t, server.URL())
	if found["disk"].result != "fail" || found["lock"].result != "fail" || !strings.Contains(found["lock"].reason, "MISCONF") {
		t.Errorf("it says %+v, %+v", found["disk"], found["lock"])
	}
	do(t, server, "CONFIG SET stop-writes-on-bgsave-error no")
	turns(t, server.URL(), "disk", "warn")
	snapshot(server.Dir(), "ok")
	turns(t, server.URL(), "disk", "ok")
}

// A server that is out of connections hangs up on those that it does not take. That says nothing about the user's rights.
func TestDoctorOfAServerWithoutRoomForConnections(t *testing.T) {
	t.Parallel()
	for _, free := range []int{0, 1, 2} {
		t.Run(fmt.Sprint(free), func(t *testing.T) {
			t.Parallel()
			server := crowded(t, free)
			// Which connection finds no room is chance. One that is closed before the server could say why is told as closed.
			servertest.Eventually(t, patience, "the doctor to name maxclients, and little else", func() bool {
				p := start(t, server.URL(), "doctor", "--json", "--watch", "0.1")
				p.code()
				unknown := 0
				for check, c := range checksOf(t, p) {
					if strings.Contains(c.fix, "ACL SETUSER") {
						t.Errorf("%s is %+v: no right is missing", check, c)
					}
					if c.result == "unknown" {
						unknown++
					}
				}
				return strings.Contains(p.out.String(), "maxclients") && unknown <= 1
			})
		})
	}
}

func TestDoctorCountsConnections(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--maxclients", "20"}})
	turns(t, server.URL(), "maxclients", "ok")
	var conns []*servertest.Conn
	for range 17 {
		conn, err := servertest.Dial(server.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	turns(t, server.URL(), "maxclients", "warn")
	for _, conn := range conns {
		conn.Close()
	}
	servertest.Eventually(t, patience, "the connections to end", func() bool { return server.Info("clients")["connected_clients"] == "1" })
	turns(t, server.URL(), "maxclients", "ok")
}

func TestDoctorKnowsWhereItIs(t *testing.T) {
	t.Parallel()
	cluster := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--cluster-enabled", "yes"}})
	turns(t, cluster.URL(), "mode", "fail")

	server := servertest.Redis(t, servertest.RedisConfig{})
	for _, socket := range []string{"redis+unix://" + server.Socket(), strings.Replace(server.URL(), "redis:", "valkey:", 1)} {
		found := examine(t, socket)
		if found["connect"].result != "ok" || found["lock"].result != "ok" || found["mode"].result != "ok" {
			t.Errorf("%s: it says %v", socket, found)
		}
	}
	turns(t, server.URL(), "sentinel", "ok")
	watcher, err := servertest.Dial(server.Addr()) // does what a Sentinel does with a master
	if err != nil {
		t.Fatal(err)
	}
	defer watcher.Close()
	if _, err := watcher.Do("SUBSCRIBE", "__sentinel__:hello"); err != nil {
		t.Fatal(err)
	}
	has(t, turns(t, server.URL(), "sentinel", "warn").reason, "(1)")
}

// Who has just the rights that the doctor prints may do all, and who lacks one is told which.
func TestDoctorKnowsRights(t *testing.T) {
	t.Parallel()
	for _, parameters := range []string{"", "?plain=true", "?prefix=app:", "?prefix=", "?prefix=a*b:&plain=true", "?db=3"} {
		t.Run(parameters, func(t *testing.T) {
			t.Parallel()
			server := servertest.Redis(t, servertest.RedisConfig{})
			store := "redis://u:secret@" + server.Addr() + parameters
			rule := strings.TrimSpace(start(t, store, "doctor", "--acl", "-q").want(0).out.String())
			do(t, server, strings.Replace(rule, "PASSWORD", "secret", 1))
			found := examine(t, store)
			for _, check := range []string{"connect", "scripts", "rights", "lock", "pubsub", "mode", "role", "maxmemory-policy"} {
				if found[check].result != "ok" {
					t.Errorf("with the rights of %q %s is %+v", rule, check, found[check])
				}
			}
		})
	}
}

func TestDoctorMissesRights(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	for i, c := range []struct{ plain, less, check, result, missing string }{
		{"", "-set", "rights", "fail", "+set"},
		{"", "-zadd -hset", "rights", "fail", "+zadd +hset"},
		{"", "resetkeys", "rights", "fail", "~lock:*"},
		{"", "resetkeys ~lock:n*", "rights", "fail", "~lock:*"}, // the keys of the queue begin otherwise
		{"", "resetchannels", "rights", "warn", "&lock:*"},
		{"", "-publish", "rights", "warn", "+publish"},
		{"", "-publish", "pubsub", "warn", "+publish"},
		{"", "-pubsub", "pubsub", "warn", "+pubsub|numsub"},
		{"", "-sscan", "rights", "warn", "+sscan"},
		{"", "-info", "rights", "warn", "+info"},
		{"", "-info", "maxmemory-policy", "unknown", "+info"},
		{"", "-evalsha", "rights", "fail", "+evalsha"},
		{"", "-eval +multi", "rights", "fail", "+eval"}, // asked by a transaction
		{"", "-eval +multi +exec", "scripts", "fail", "+eval"},
		{"", "-eval", "rights", "unknown", "+acl|dryrun"}, // nobody to ask
		{"", "-eval +acl", "rights", "fail", "+eval"},
		{"plain=true", "-watch", "rights", "fail", "+watch"},
		{"plain=true", "-exec", "rights", "fail", "+exec"},
		{"plain=true", "-exec", "scripts", "fail", "+exec"},
		{"plain=true", "-hgetall", "rights", "warn", "+hgetall"},
		{"plain=true", "resetkeys", "rights", "fail", "~lock:*"},
	} {
		user := fmt.Sprint("u", i)
		t.Run(c.plain+c.less+" "+c.check, func(t *testing.T) {
			t.Parallel()
			store := "redis://" + user + ":secret@" + server.Addr() + "?" + c.plain
			store = strings.TrimSuffix(store, "?")
			rule := strings.TrimSpace(start(t, store, "doctor", "--acl", "-q").want(0).out.String())
			do(t, server, strings.Replace(rule, "PASSWORD", "secret", 1)+" "+c.less)
			got := turns(t, store, c.check, c.result)
			has(t, got.fix, "ACL SETUSER "+user, c.missing)
			grant, _, _ := strings.Cut(got.fix, ",")
			repair(t, server, grant)
			if c.result != "unknown" || c.missing == "+info" {
				turns(t, store, c.check, "ok")
			}
		})
	}
	// Without a script and without a transaction an administrator may still be asked about.
	own := servertest.Redis(t, servertest.RedisConfig{})
	do(t, own, "ACL SETUSER default -eval -multi")
	has(t, turns(t, own.URL(), "rights", "fail").reason, "user default lacks +eval,")
	// A command that is not there is nobody's to grant.
	renamed := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--rename-command", "ZADD", ""}})
	has(t, turns(t, renamed.URL(), "rights", "fail").reason, "the server has no +zadd")
}

// What a server that manages itself does not tell is not well.
func TestDoctorDoesNotGuess(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--rename-command", "CONFIG", "", "--rename-command", "INFO", ""}})
	found := examine(t, server.URL())
	for _, check := range []string{"version", "mode", "role", "maxmemory-policy", "memory", "persistence", "disk", "uptime", "replicas", "maxclients"} {
		if found[check].result != "unknown" {
			t.Errorf("%s is %+v", check, found[check])
		}
	}
	if found["lock"].result != "ok" || found["clock"].result != "ok" {
		t.Errorf("what can be tried is %+v, %+v", found["lock"], found["clock"])
	}
	// Without CONFIG there is still INFO, which has all but how the disk is written.
	half := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--rename-command", "CONFIG", "", "--appendonly", "yes"}})
	found = examine(t, half.URL())
	if found["persistence"].result != "unknown" || found["maxmemory-policy"].result != "ok" || found["maxclients"].result != "ok" {
		t.Errorf("without CONFIG it says %v", found)
	}
}

func TestDoctorWithoutAnAnswer(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Password: "Sw0rdfish-77"})
	turns(t, server.URL(), "connect", "ok")
	for what, c := range map[string]struct {
		store string
		code  int
		says  string
	}{
		"a wrong password": {"redis://:Wr0ng@" + server.Addr(), codeDenied, "WRONGPASS"},
		"no password":      {"redis://" + server.Addr(), codeDenied, "NOAUTH"},
		"no server":        {"redis://127.0.0.1:1", codeUnavailable, "connection refused"},
		"no database":      {server.URL() + "/99", codeUsage, "out of range"},
		"no URL":           {"mysql://h", codeUsage, ""},
		"memory":           {"mem:", codeUsage, ""},
	} {
		p := start(t, c.store, "doctor", "--json").want(c.code)
		if c.says == "" {
			has(t, p.err.String(), "redlatch.error/v1")
			continue
		}
		if got := checksOf(t, p)["connect"]; got.result != "fail" || !strings.Contains(got.reason, c.says) || got.fix == "" {
			t.Errorf("%s: %+v, want %q", what, got, c.says)
		}
	}

	server.Stop()
	p := start(t, server.URL(), "doctor").want(codeUnavailable)
	has(t, p.out.String(), "FAIL ", "no response within ", "fix: ")
	server.Continue()
	turns(t, server.URL(), "connect", "ok")
}

// A server that answers at first, and then no more.
func TestDoctorWithAServerThatStopsInTheMiddle(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	r := relay.Start(t, server.Addr())
	trap := r.Hold(relay.Command("EVAL"))
	p := start(t, "redis://"+r.Addr(), "doctor", "--json")
	<-trap.Caught()
	server.Stop()
	found := checksOf(t, p.want(codeFailed))
	if found["connect"].result != "ok" || found["scripts"].result != "fail" || found["lock"].result != "fail" || found["clock"].result != "unknown" {
		t.Errorf("it says %v", found)
	}
	server.Continue()
	trap.Release()
	turns(t, "redis://"+r.Addr(), "scripts", "ok")
}

func TestDoctorBehindANetwork(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	r := relay.Start(t, server.Addr())
	store := "redis://" + r.Addr()
	r.DropMessages(true)
	has(t, turns(t, store, "pubsub", "warn").reason, "not received")
	r.DropMessages(false)
	turns(t, store, "pubsub", "ok")

	r.Delay(relay.Replies, 100*time.Millisecond)
	turns(t, store, "rtt", "fail", "--ttl", "0.2")
	turns(t, store+"?ttl=200ms", "rtt", "fail")
	r.Delay(relay.Replies, 0)
	turns(t, store, "rtt", "ok", "--ttl", "1h")
}

func TestDoctorAndRestarts(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	has(t, turns(t, server.URL(), "uptime", "warn", "--ttl", "1h").fix, "wait ")
	repair(t, server, turns(t, server.URL(), "persistence", "warn").fix)
	turns(t, server.URL(), "persistence", "ok")
	turns(t, server.URL(), "uptime", "warn", "--ttl", "1h") // that brings nothing back
	turns(t, servertest.Redis(t, servertest.RedisConfig{Remembers: true}).URL(), "uptime", "ok", "--ttl", "1h")
}

func TestDoctorOfSeveralServers(t *testing.T) {
	t.Parallel()
	store, servers := redlockURL(t, 3)
	found := examine(t, store)
	for _, check := range []string{"majority", "number", "independent", "clocks", "connect of " + servers[2].Addr()} {
		if found[check].result != "ok" {
			t.Errorf("%s is %+v", check, found[check])
		}
	}
	hosts := strings.TrimPrefix(store, "redlock://")
	_, port, _ := net.SplitHostPort(servers[0].Addr())
	four := examine(t, "redlock://"+hosts+",localhost:"+port)
	if four["number"].result != "warn" || four["independent"].result != "fail" || !strings.Contains(four["independent"].reason, "localhost:"+port) {
		t.Errorf("of one server under two names it says %v", four)
	}

	do(t, servers[1], "REPLICAOF 127.0.0.1 "+port)
	servertest.Eventually(t, patience, "the replica to be one", func() bool {
		return servers[1].Info("replication")["master_link_status"] == "up"
	})
	found = examine(t, store)
	if found["independent"].result != "fail" || found["role of "+servers[1].Addr()].result != "fail" {
		t.Errorf("of a replica it says %v", found)
	}
	repair(t, servers[1], strings.TrimSuffix(found["independent"].fix, ", on the replica"))
	turns(t, store, "independent", "ok")

	servers[0].Kill()
	found = examine(t, store)
	if found["connect of "+servers[0].Addr()].result != "fail" || found["majority"].result != "ok" || found["independent"].result != "unknown" {
		t.Errorf("without one it says %v", found)
	}
	servers[1].Kill()
	has(t, start(t, store, "doctor").want(codeUnavailable).out.String(), "FAIL ", "majority", "1 of 3 servers can vote, and a lock requires 2")
}

func TestDoctorCountsVotes(t *testing.T) {
	t.Parallel()
	var hosts []string
	var servers []*servertest.RedisServer
	for i := range 4 {
		servers = append(servers, servertest.Redis(t, servertest.RedisConfig{Remembers: i > 1}))
		hosts = append(hosts, servers[len(servers)-1].Addr())
	}
	const longest = "?longest_ttl=1h"
	found := examine(t, "redlock://"+strings.Join(hosts[:3], ",")+longest)
	if found["majority"].result != "fail" || found["uptime of "+hosts[0]].result != "warn" || found["persistence of "+hosts[0]].result != "ok" {
		t.Errorf("of servers that have just started it says %v", found)
	}
	store := "redlock://" + strings.Join(hosts[1:], ",") + longest
	turns(t, store, "majority", "ok")
	do(t, servers[3], "ACL SETUSER default -info")
	found = examine(t, store)
	if found["majority"].result != "fail" || found["uptime of "+hosts[3]].result != "fail" {
		t.Errorf("without INFO it says %v", found)
	}
}

// unmissed is how long a busy server may be silent until another one takes its place: less than a lease, by which the doctor judges it.
const unmissed = 20 * time.Second

func TestDoctorOfSentinel(t *testing.T) {
	t.Parallel()
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: unmissed})
	store := "redis+sentinel://" + strings.Join(r.SentinelAddrs(), ",") + "/" + servertest.Service
	found := examine(t, store)
	if found["sentinels"].result != "ok" || found["fail-over"].result != "ok" || found["strict"].result != "warn" || found["lock"].result != "ok" || found["rights"].result != "ok" {
		t.Errorf("it says %v", found)
	}
	servertest.Eventually(t, patience, "all to be well where replicas are waited for", func() bool { // each has a second, which is short on a busy machine
		strict := examine(t, store+"?replicas=all")
		return strict["strict"].result == "ok" && strict["replicas"].result == "ok" && strict["lock"].result == "ok"
	})
	turns(t, store, "fail-over", "warn", "--ttl", "1")
	has(t, turns(t, r.Nodes[1].URL(), "role", "fail").fix, r.Nodes[0].Addr())
	turns(t, r.Nodes[0].URL(), "sentinel", "warn")
	turns(t, r.Sentinels[0].URL(), "mode", "fail")
	start(t, strings.TrimSuffix(store, servertest.Service)+"other", "doctor").want(codeUnavailable)
}

func TestDoctorOfACluster(t *testing.T) {
	t.Parallel()
	c := servertest.Cluster(t, servertest.ClusterConfig{NodeTimeout: unmissed})
	store := "redis+cluster://" + strings.Join(c.Addrs(), ",")
	found := examine(t, store)
	for _, check := range []string{"cluster", "fail-over", "lock", "pubsub", "mode of " + c.Nodes[0].Addr(), "role of " + c.Nodes[0].Addr(), "rights of " + c.Nodes[0].Addr()} {
		if found[check].result != "ok" {
			t.Errorf("%s is %+v", check, found[check])
		}
	}
	if found["strict"].result != "warn" {
		t.Errorf("of locks that wait for nobody it says %+v", found["strict"])
	}
	has(t, turns(t, c.Nodes[0].URL(), "mode", "fail").fix, "redis+cluster://")
	has(t, turns(t, store+"?plain=true", "pubsub", "ok").reason, "plain mode")

	rule := strings.TrimSpace(start(t, strings.Replace(store, "://", "://u:secret@", 1), "doctor", "--acl", "-q").want(0).out.String())
	for _, node := range c.Nodes {
		do(t, node, strings.Replace(rule, "PASSWORD", "secret", 1))
	}
	found = examine(t, strings.Replace(store, "://", "://u:secret@", 1))
	if found["lock"].result != "ok" || found["pubsub"].result != "ok" || found["rights of "+c.Nodes[0].Addr()].result != "ok" {
		t.Errorf("with the rights of %q it says %v", rule, found)
	}
	for _, node := range c.Nodes {
		do(t, node, "ACL SETUSER u -ssubscribe")
	}
	if got := examine(t, strings.Replace(store, "://", "://u:secret@", 1))["pubsub"]; got.result != "warn" || !strings.Contains(got.fix, "doctor --acl") {
		t.Errorf("without the right to subscribe it says %+v", got)
	}
	start(t, "redis+cluster://127.0.0.1:1", "doctor").want(codeUnavailable)
	start(t, strings.Replace(store, "://", "://u:wrong@", 1), "doctor").want(codeDenied)

	// What is known of the whole does not depend on one of them.
	masters := slices.SortedFunc(slices.Values(c.Nodes[:3]), func(a, b *servertest.RedisServer) int { return strings.Compare(a.Addr(), b.Addr()) })
	masters[0].Kill()
	found = examine(t, store)
	if found["cluster"].result == "unknown" || found["fail-over"].result == "unknown" {
		t.Errorf("without one master it says %+v and %+v", found["cluster"], found["fail-over"])
	}
}

func TestDoctorOfFiles(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "locks")
	store := "file:" + dir
	found := examine(t, store)
	for _, check := range []string{"directory", "lock", "boot", "room"} {
		if found[check].result != "ok" {
			t.Errorf("%s is %+v", check, found[check])
		}
	}
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	p := start(t, store, "doctor", "--json").want(codeDenied)
	if got := checksOf(t, p)["directory"]; got.result != "fail" || !strings.Contains(got.reason, "writable by all users") {
		t.Errorf("of a directory that others may write it says %+v", got)
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	turns(t, store, "directory", "ok")

	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, "file:"+file, "doctor").want(codeUnavailable)
	start(t, store, "doctor", "--acl").want(codeUsage)
}

func TestDoctorWithoutAStore(t *testing.T) {
	t.Parallel()
	if got := turns(t, "", "store", "warn"); !strings.Contains(got.fix, urlVariable) {
		t.Errorf("it says %+v", got)
	}
	start(t, "", "doctor", "--strict").want(codeWarnings)
	has(t, start(t, "", "doctor", "--acl").want(0).out.String(), "ACL SETUSER redlatch reset on >PASSWORD ~lock:* resetchannels &lock:* +eval ")
	required := filepath.Join(t.TempDir(), "config.toml")
	if err := os.WriteFile(required, []byte("require = \"distributed\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, "", "--config", required, "doctor").want(codeConfig)
	start(t, "file:"+t.TempDir(), "--config", required, "doctor").want(codeConfig)
}

func TestDoctorIsStrict(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	p := doctor(t, server.URL(), "--strict", "--watch", "0.1").want(codeWarnings)
	has(t, p.out.String(), "warn ", "persistence ", "fix: CONFIG SET appendonly yes")
	has(t, p.err.String(), " ok, ", " warn, 0 FAIL, ")
	start(t, server.URL(), "doctor", "now").want(codeUsage)
}

func TestDoctorPrintsRightsAsJSON(t *testing.T) {
	t.Parallel()
	doc := document(t, start(t, "redis://app@h?prefix=x:", "doctor", "--acl", "--json").want(0).out.String())
	rights := doc["rights"].([]any)
	if doc["schema"] != "redlatch.acl/v1" || doc["user"] != "app" || !strings.HasPrefix(doc["rule"].(string), "ACL SETUSER app reset on >PASSWORD ~x:* ") || len(rights) < 20 {
		t.Errorf("it says %v", doc)
	}
}

// A server can say whatever it wants.
func TestDoctorPrintsNoTricks(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			for range 100 { // to whatever it is asked
				fmt.Fprintf(conn, "-ERR no\x1b[31m\u202eway\r\n")
			}
		}
	}()
	for _, args := range [][]string{{"doctor"}, {"doctor", "--json"}} {
		p := start(t, "redis://"+l.Addr().String(), args...).want(codeUnavailable)
		if said := p.out.String() + p.err.String(); strings.ContainsAny(said, "\x1b\u202e") || !strings.Contains(said, "no") {
			t.Errorf("what a server said is printed as it is: %q", said)
		}
	}
}
