package redisstore

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/redisinfo"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// ruleNow is the time of each decision in this file.
const ruleNow = lease.Instant(time.Hour)

func ago(d time.Duration) lease.Instant { return ruleNow.Add(-d) }

// responses are those on which a decision depends.
type responses struct {
	write

	sentinels []*sentinelView // those that respond
	listed    int             // how many were asked
	masters   []*masterView   // those that respond; the first has applied the write
}

// A sentinelView has the responses of one Sentinel.
type sentinelView struct {
	master           map[string]string
	replicas, others []map[string]string
}

func seen(run string) map[string]string {
	return map[string]string{
		"runid": run, "name": run, "ip": run, "port": "6379", "master-link-status": "ok", "role-reported-time": "60000",
		"last-ok-ping-reply": "100", "last-hello-message": "100", "down-after-milliseconds": "30000",
	}
}

// healthyResponses returns those of a master whose replica has acknowledged a write.
func healthyResponses(where topology, purpose protocol.Write) *responses {
	r := &responses{write: write{purpose: purpose, topology: where, asksSentinels: where == withSentinel}}
	r.master = masterState{seenAt: ago(time.Minute), surveyed: true, run: "master", started: ago(10 * time.Minute), mostReplicas: 1}
	r.master.ID = "history"
	r.master.Replicas = []redisinfo.Replica{{Addr: "replica:6379", Online: true, Working: true}}
	if r.needsReplica() {
		r.awaited, r.acks = 1, 1
	}
	for range 3 {
		r.sentinels = append(r.sentinels, &sentinelView{
			master: seen("master"), replicas: []map[string]string{seen("replica")}, others: []map[string]string{seen("s2"), seen("s3")},
		})
	}
	r.listed = len(r.sentinels)
	clusterOf(3)(r)
	return r
}

func (r *responses) decide() error {
	var o opinion
	switch {
	case !r.needsOpinion():
	case r.topology == onCluster:
		var reports []clusterReport
		for _, m := range r.masters {
			reports = append(reports, newClusterReport(m.nodes(), clusterClock))
		}
		o = clusterVote(reports[0], reports[1:])
	default:
		var reports []sentinelReport
		for _, s := range r.sentinels {
			reports = append(reports, newSentinelReport(s.master, s.replicas, s.others))
		}
		o = vote(reports, r.listed, r.write, ruleNow)
	}
	o.askedAt = ruleNow
	return r.judge(o)
}

// A change alters healthy responses.
type change = func(*responses)

// silent makes WAIT time out.
func silent(r *responses) { r.acks = 0 }

func replicaLeft(since time.Duration) change {
	return func(r *responses) {
		r.awaited, r.acks = 0, 0
		r.master.Replicas, r.master.leftAt = nil, ago(since)
	}
}

// newProcess makes the Store see a master without replicas for the first time.
func newProcess(r *responses) {
	r.awaited, r.acks = 0, 0
	r.master.Replicas, r.master.seenAt = nil, ruleNow
}

func respond(n int) change { return func(r *responses) { r.sentinels = r.sentinels[:n] } }

// lists makes the URL name only n Sentinels.
func lists(n int) change {
	return func(r *responses) { r.sentinels, r.listed = r.sentinels[:n], n }
}

func twoSentinels(r *responses) {
	lists(2)(r)
	for _, s := range r.sentinels {
		s.others = s.others[:1]
	}
}

// firstSentinels changes the views of n Sentinels.
func firstSentinels(n int, alter func(*sentinelView)) change {
	return func(r *responses) {
		for _, s := range r.sentinels[:n] {
			alter(s)
		}
	}
}

func promotes(s *sentinelView)      { s.replicas[0]["flags"] = "slave,promoted" }
func seesFailure(s *sentinelView)   { s.replicas[0]["flags"] = "slave,s_down" }
func missesReplica(s *sentinelView) { s.replicas[0]["last-ok-ping-reply"] = "3000" }
func knowsTwo(s *sentinelView)      { s.replicas = append(s.replicas, seen("second")) }
func lacksIdentity(s *sentinelView) { s.master["runid"] = "" }

func othersReport(field, ms string) func(*sentinelView) {
	return func(s *sentinelView) {
		for _, other := range s.others {
			other[field] = ms
		}
	}
}

func masterReplied(ms string) func(*sentinelView) {
	return func(s *sentinelView) { s.master["last-ok-ping-reply"] = ms }
}

var clusterClock = time.Unix(1_800_000_000, 0)

// A masterView is what one of a Cluster's masters knows. The first master has the only replica.
type masterView struct {
	self, masters int

	replicaFlags            string
	replicaPing, masterPing time.Duration // for how long a ping has been unanswered
	seesPromotion           bool
}

// nodes returns its response to CLUSTER NODES.
func (m *masterView) nodes() string {
	var text strings.Builder
	add := func(id, flags, follows string, ping time.Duration, slots string) {
		var sent int64
		if ping > 0 {
			sent = clusterClock.Add(-ping).UnixMilli()
		}
		fmt.Fprintf(&text, "%s h:1@2 %s %s %d 1 1 connected %s\n", id, flags, follows, sent, slots)
	}
	for i := range m.masters {
		flags, ping, slots := "master", time.Duration(0), fmt.Sprintf("%d0-%d9", i, i)
		if i == m.self {
			flags = "myself,master"
		}
		if i == 0 {
			ping = m.masterPing
		}
		if i == 0 && m.seesPromotion {
			slots = ""
		}
		add(fmt.Sprint("m", i), flags, "-", ping, slots)
	}
	add("replica", m.replicaFlags, "m0", m.replicaPing, "")
	add("new", "master", "-", 0, "[7-<-m0]") // it has no vote
	return text.String()
}

func clusterOf(masters int) change {
	return func(r *responses) {
		r.masters = nil
		for i := range masters {
			r.masters = append(r.masters, &masterView{self: i, masters: masters, replicaFlags: "slave"})
		}
	}
}

func mastersRespond(n int) change { return func(r *responses) { r.masters = r.masters[:n] } }

// firstMasters changes the views of n masters.
func firstMasters(n int, alter func(*masterView)) change {
	return func(r *responses) {
		for _, m := range r.masters[:n] {
			alter(m)
		}
	}
}

func pingsInVain(m *masterView) { m.replicaPing = 3 * time.Second }

func flagsReplica(flags string) func(*masterView) {
	return func(m *masterView) { m.replicaFlags = flags }
}

// minimum sets Options.Replicas, and how many replicas were awaited and have acknowledged the write.
func minimum(replicas, awaited, acks int) change {
	return func(r *responses) {
		r.minimum = replicas
		if r.needsReplica() {
			r.awaited, r.acks = awaited, acks
		}
	}
}

func TestWhetherAWriteCounts(t *testing.T) {
	t.Parallel()
	const second = time.Second
	const all = "grant record renewal release fill"
	purposes := []protocol.Write{protocol.Grant, protocol.Record, protocol.Extension, protocol.Release, protocol.Expendable}
	type changes = []change
	for _, c := range []struct {
		name     string
		topology topology
		changes  changes
		fail     string // the writes that do not count
		because  string // a part of their error
	}{
		{"an acknowledgment", behindOneAddress, nil, "", ""},
		{"a silent replica", behindOneAddress, changes{silent}, "grant record", "replica:6379 does not acknowledge"},
		{"a replica has left", behindOneAddress, changes{replicaLeft(0)}, "", ""},
		{"a minimum is met", behindOneAddress, changes{minimum(2, 2, 2)}, "", ""},
		{"a minimum is missed", behindOneAddress, changes{minimum(2, 2, 1)}, "grant record renewal release", "only 1 of 2"},
		{"all, and one has left", behindOneAddress, changes{replicaLeft(0), minimum(AllReplicas, 1, 0)}, "grant record renewal release", "only 0 of 1"},

		{"an acknowledgment", withSentinel, nil, "", ""},
		{"one Sentinel promotes a replica", withSentinel, changes{firstSentinels(1, promotes)}, all, "another master"},
		{"the same with a minimum", withSentinel, changes{firstSentinels(1, promotes), minimum(1, 1, 1)}, all, "another master"},
		{"the master is listed as a replica", withSentinel, changes{firstSentinels(1, func(s *sentinelView) {
			s.master["runid"], s.replicas[0] = "", seen("master")
		})}, all, "another master"},
		{"an isolated Sentinel names another master", withSentinel, changes{
			firstSentinels(1, promotes), firstSentinels(1, othersReport("last-ok-ping-reply", "9000")),
		}, "", ""},
		{"only that Sentinel responds", withSentinel, changes{
			respond(1), firstSentinels(1, promotes), firstSentinels(1, othersReport("last-ok-ping-reply", "9000")),
		}, "grant record renewal", "cut off"},
		{"no Sentinel has a run ID", withSentinel, changes{firstSentinels(3, lacksIdentity)}, "", ""},
		{"an uptime is needed to excuse another run ID", withSentinel, changes{
			func(r *responses) { r.master.run, r.master.started = "other", 0 },
			firstSentinels(3, func(s *sentinelView) { s.master["info-refresh"] = "9000000" }),
		}, all, "another master"},

		{"a replica has left, and all respond", withSentinel, changes{replicaLeft(0)}, "", ""},
		{"a replica has left, and one is missing", withSentinel, changes{replicaLeft(second), respond(2)}, "grant record release fill", "just left"},
		{"the same, later", withSentinel, changes{replicaLeft(3 * second), respond(2)}, "", ""},
		{"a new process misses a replica and a Sentinel", withSentinel, changes{newProcess, respond(2)}, "grant record", "just left"},
		{"a new process misses only a replica", withSentinel, changes{newProcess}, "", ""},
		{"a replica has left, and none responds", withSentinel, changes{replicaLeft(second), respond(0)}, all, "just left"},
		{"the same, later", withSentinel, changes{replicaLeft(5 * second), respond(0)}, "grant record renewal", "just left"},
		{"the same, after a query", withSentinel, changes{
			replicaLeft(5 * second), respond(0), func(r *responses) { r.afterQuery = true },
		}, "grant record", "just left"},
		{"the same, after the demotion", withSentinel, changes{replicaLeft(14 * second), respond(0)}, "", ""},
		{"a Sentinel is cut off with the master", withSentinel, changes{
			replicaLeft(time.Minute), respond(1), firstSentinels(1, othersReport("last-ok-ping-reply", "9000")),
		}, "grant record renewal", "cut off"},
		{"it reaches the others, but has no news", withSentinel, changes{
			replicaLeft(time.Minute), respond(1), firstSentinels(1, othersReport("last-hello-message", "9000")),
		}, "grant record renewal", "cut off"},
		{"the Sentinels cannot reach the master", withSentinel, changes{
			replicaLeft(time.Minute), firstSentinels(3, masterReplied("9000")),
		}, "grant record renewal", "cut off"},

		{"only the link to the replica stalls", withSentinel, changes{silent}, "grant record renewal", "does not acknowledge"},
		{"one Sentinel misses the replica", withSentinel, changes{silent, firstSentinels(1, missesReplica)}, "grant record renewal", "does not acknowledge"},
		{"two miss it", withSentinel, changes{silent, firstSentinels(2, missesReplica)}, "grant record", "does not acknowledge"},
		{"two miss it, and the third is down", withSentinel, changes{silent, respond(2), firstSentinels(2, missesReplica)}, "grant record", "does not acknowledge"},
		{"they reach another replica", withSentinel, changes{silent, firstSentinels(3, missesReplica), firstSentinels(3, knowsTwo)}, "grant record renewal", "does not acknowledge"},
		{"they miss the master too", withSentinel, changes{
			silent, firstSentinels(3, missesReplica), firstSentinels(3, masterReplied("3000")),
		}, "grant record renewal", "cut off"},
		{"one Sentinel reports it as failed", withSentinel, changes{silent, firstSentinels(1, seesFailure)}, "grant record renewal", "does not acknowledge"},
		{"two report it as failed", withSentinel, changes{silent, firstSentinels(2, seesFailure)}, "", ""},
		{"silence, and no Sentinel responds", withSentinel, changes{silent, respond(0)}, "grant record renewal", "does not acknowledge"},
		{"a Sentinel has just been cut off with the master", withSentinel, changes{silent, respond(1), firstSentinels(1, missesReplica)}, "grant record renewal", "does not acknowledge"},
		{"the same, and only it is listed", withSentinel, changes{silent, lists(1), firstSentinels(1, missesReplica)}, "grant record renewal", "does not acknowledge"},
		{"two are listed, and miss the replica", withSentinel, changes{silent, lists(2), firstSentinels(2, missesReplica)}, "grant record", "does not acknowledge"},
		{"one of two Sentinels is cut off with the master", withSentinel, changes{silent, twoSentinels, respond(1), firstSentinels(1, missesReplica)}, "grant record renewal", "does not acknowledge"},
		{"both of two miss the replica", withSentinel, changes{silent, twoSentinels, firstSentinels(2, missesReplica)}, "grant record", "does not acknowledge"},

		{"all replicas", withSentinel, changes{minimum(AllReplicas, 1, 1)}, "", ""},
		{"all have returned, and the client hides its Sentinels", withSentinel, changes{minimum(AllReplicas, 1, 1), respond(0), func(r *responses) {
			r.asksSentinels, r.master.leftAt = false, ago(5*second)
		}}, "", ""},
		{"all, and a Sentinel knows another", withSentinel, changes{
			minimum(AllReplicas, 2, 1), firstSentinels(1, knowsTwo),
		}, "grant record renewal release", "SENTINEL RESET"},
		{"all, and that one was not awaited", withSentinel, changes{
			minimum(AllReplicas, 1, 1), firstSentinels(1, knowsTwo),
		}, "grant record renewal release", protocol.ErrRepeat.Error()},
		{"all, and no Sentinel has responded", withSentinel, changes{minimum(AllReplicas, 1, 1), respond(0)}, "grant record renewal release", "no Sentinel lists"},

		{"an acknowledgment", onCluster, nil, "", ""},
		{"only the link to the replica stalls", onCluster, changes{silent}, "grant record renewal", "does not acknowledge"},
		{"only its master misses the replica", onCluster, changes{silent, firstMasters(1, pingsInVain)}, "grant record renewal", "does not acknowledge"},
		{"two masters miss it", onCluster, changes{silent, firstMasters(2, pingsInVain)}, "grant record", "does not acknowledge"},
		{"two suspect it", onCluster, changes{silent, firstMasters(2, flagsReplica("slave,fail?"))}, "grant record", "does not acknowledge"},
		{"all have just pinged it", onCluster, changes{silent, firstMasters(3, func(m *masterView) { m.replicaPing = second })}, "grant record renewal", "does not acknowledge"},
		{"it has failed", onCluster, changes{silent, mastersRespond(1), firstMasters(1, flagsReplica("slave,fail"))}, "", ""},
		{"the master is cut off", onCluster, changes{silent, mastersRespond(1), firstMasters(1, flagsReplica("slave,fail?"))}, "grant record renewal", "does not acknowledge"},
		{"the second master misses the first too", onCluster, changes{
			silent, firstMasters(2, pingsInVain), func(r *responses) { r.masters[1].masterPing = 3 * second },
		}, "grant record renewal", "does not acknowledge"},
		{"the second master knows of a failover", onCluster, changes{
			silent, firstMasters(2, pingsInVain), func(r *responses) { r.masters[1].seesPromotion = true },
		}, "grant record renewal", "does not acknowledge"},
		{"one master responds twice", onCluster, changes{
			silent, firstMasters(1, pingsInVain), func(r *responses) { r.masters[1] = r.masters[0] },
		}, "grant record renewal", "does not acknowledge"},
		{"one of two masters is cut off", onCluster, changes{silent, clusterOf(2), mastersRespond(1), firstMasters(1, pingsInVain)}, "grant record renewal", "does not acknowledge"},
		{"both of two miss the replica", onCluster, changes{silent, clusterOf(2), firstMasters(2, pingsInVain)}, "grant record", "does not acknowledge"},
		{"the only master misses the replica", onCluster, changes{silent, clusterOf(1), firstMasters(1, pingsInVain)}, "grant record", "does not acknowledge"},
		{"the only master reaches it", onCluster, changes{silent, clusterOf(1)}, "grant record renewal", "does not acknowledge"},
		{"no masters are listed", onCluster, changes{
			silent, firstMasters(3, pingsInVain), func(r *responses) { r.masters[0].masters = 0 },
		}, "grant record renewal", "does not acknowledge"},
	} {
		var failed []string
		for i, kind := range strings.Fields(all) {
			r := healthyResponses(c.topology, purposes[i])
			for _, alter := range c.changes {
				alter(r)
			}
			err := r.decide()
			if err == nil {
				continue
			}
			failed = append(failed, kind)
			if !strings.Contains(err.Error(), c.because) {
				t.Errorf("topology %d, %s: the %s failed with %q, want %q", c.topology, c.name, kind, err, c.because)
			}
		}
		if got := strings.Join(failed, " "); got != c.fail {
			t.Errorf("topology %d, %s: %q failed, want %q", c.topology, c.name, got, c.fail)
		}
	}
}

func TestRecoveredReplicaIsAwaitedAgain(t *testing.T) {
	t.Parallel()
	r := healthyResponses(withSentinel, protocol.Grant)
	r.awaited, r.acks = 0, 0
	if err := r.decide(); !errors.Is(err, protocol.ErrRepeat) {
		t.Errorf("a grant without WAIT: %v, want %v", err, protocol.ErrRepeat)
	}
}

func TestWhenAnOpinionIsRequestedAgain(t *testing.T) {
	t.Parallel()
	unchanged := func(*responses) {}
	for _, c := range []struct {
		name     string
		purpose  protocol.Write
		change   change
		standing standing
		life     time.Duration
	}{
		{"an approval", protocol.Grant, unchanged, approved, time.Minute}, // since the master was first seen
		{"an approval of a release", protocol.Release, unchanged, approved, time.Minute},
		{"a replica has left", protocol.Release, replicaLeft(100 * time.Millisecond), approved, 100 * time.Millisecond},
		{"without replicas", protocol.Grant, replicaLeft(time.Minute), approved, approvalLife},
		{"a silent replica", protocol.Extension, silent, approved, objectionLife},
		{"an objection", protocol.Grant, unchanged, replaced, objectionLife},
		{"a count of all replicas", protocol.Grant, minimum(AllReplicas, 1, 1), approved, countLife},
	} {
		r := healthyResponses(withSentinel, c.purpose)
		c.change(r)
		coversAt := func(age time.Duration) bool {
			return r.isCoveredBy(opinion{askedAt: ago(age), history: r.master.ID, standing: c.standing}, ruleNow)
		}
		if !coversAt(c.life-time.Millisecond) || coversAt(c.life+time.Millisecond) {
			t.Errorf("%s: the opinion does not last for %v", c.name, c.life)
		}
		if r.isCoveredBy(opinion{askedAt: ruleNow, history: "another", standing: c.standing}, ruleNow) {
			t.Errorf("%s: the opinion on another master covers the write", c.name)
		}
	}
}

func TestReleaseDoesNotWaitAgainForSentinelsThatDoNotRespond(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name      string
		purpose   protocol.Write
		left, age time.Duration // of the replica's departure, and of the opinion
		covers    bool
	}{
		{"a release", protocol.Release, time.Minute, 5 * time.Second, true},
		{"a release while grants pause", protocol.Release, 9 * time.Second, 5 * time.Second, true},
		{"a release that must be repeated", protocol.Release, 6 * time.Second, 5 * time.Second, false},
		{"an old opinion", protocol.Release, time.Minute, 20 * time.Second, false},
		{"a grant", protocol.Grant, time.Minute, 5 * time.Second, false},
	} {
		r := healthyResponses(withSentinel, c.purpose)
		replicaLeft(c.left)(r)
		o := vote(nil, r.listed, r.write, ago(c.age))
		o.askedAt, o.history = ago(c.age), r.master.ID
		if got := r.isCoveredBy(o, ruleNow); got != c.covers {
			t.Errorf("%s: covered = %t, want %t", c.name, got, c.covers)
		}
	}
}

func TestProbeBacksOff(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]probe{
		"no replica has ever responded": {},
		"one responded long ago":        probe{}.after(false, ago(time.Hour/2)).after(true, ago(10*time.Minute)),
	} {
		now := ruleNow
		for _, seconds := range []int{1, 2, 4, 8, 16, 32, 60, 60} {
			p = p.after(false, now).after(false, now) // concurrent writes time out together
			now = now.Add(time.Duration(seconds) * time.Second)
			if p.foundReplica || p.isDue(now.Add(-1)) || !p.isDue(now) {
				t.Fatalf("%s: the probe is %+v, want the next one after %d s", name, p, seconds)
			}
		}
	}
}
