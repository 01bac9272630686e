package checkup

import (
	"strings"
	"testing"
	"time"
)

// three returns three healthy, independent servers.
func three() []Node {
	var nodes []Node
	for _, name := range []string{"h1", "h2", "h3"} {
		f := healthy()
		inQuorum(f)
		f.setInfo("run_id", name, "master_replid", name)
		nodes = append(nodes, Node{name, f})
	}
	return nodes
}

func TestSeveralServers(t *testing.T) {
	restarted := func(n Node) { n.Node.Durable, n.Node.Uptime = false, time.Second }
	for what, c := range map[string]struct {
		change func(nodes []Node) []Node
		check  string
		want   Result
		reason string
	}{
		"healthy":             {func(n []Node) []Node { return n }, "majority", OK, "3 of 3"},
		"one has no vote":     {func(n []Node) []Node { restarted(n[0]); return n }, "majority", OK, "2 of 3"},
		"two have none":       {func(n []Node) []Node { restarted(n[0]); restarted(n[1]); return n }, "majority", Fail, "requires 2"},
		"three":               {func(n []Node) []Node { return n }, "number", OK, "1 may fail"},
		"an even number":      {func(n []Node) []Node { return append(n, three()[0]) }, "number", Warn, "4 servers"},
		"distinct":            {func(n []Node) []Node { return n }, "independent", OK, ""},
		"duplicate":           {func(n []Node) []Node { n[2].setInfo("run_id", "h1"); return n }, "independent", Fail, "h1 and h3 are the same"},
		"same replication ID": {func(n []Node) []Node { n[2].setInfo("master_replid", "h2"); return n }, "independent", Fail, "h2 and h3"},
		"new replica":         {func(n []Node) []Node { n[2].setInfo("role", "slave"); return n }, "independent", Fail, "h3 is a replica"},
		"one unreachable":     {func(n []Node) []Node { n[1].Facts = &Facts{}; return n }, "independent", Unknown, "h2"},
		"clocks that agree":   {func(n []Node) []Node { return n }, "clocks", OK, ""},
		"clock offset": {func(n []Node) []Node {
			n[2].Clock[0].serverTime = n[2].Clock[0].localTime.Add(-5 * time.Second)
			return n
		}, "clocks", Warn, "ahead of h3"},
		"one clock unknown":  {func(n []Node) []Node { n[2].Clock = nil; return n }, "clocks", Unknown, "h3"},
		"all clocks unknown": {func(n []Node) []Node { return []Node{{"h1", &Facts{}}, {"h2", &Facts{}}} }, "clocks", Unknown, ""},
	} {
		if got := findingOf(t, Quorum(c.change(three())), c.check); got.Result != c.want || !strings.Contains(got.Reason, c.reason) {
			t.Errorf("%s: %+v, want %s and %q", what, got, c.want, c.reason)
		}
	}
}

func TestReachable(t *testing.T) {
	nodes := three()
	for silent := range 4 {
		if silent > 0 {
			nodes[silent-1].Reach = errSilent
		}
		if got := Reachable(nodes); got != 3-silent {
			t.Errorf("with %d of 3 down, Reachable = %d", silent, got)
		}
	}
}

// halfTTL stands in for the outage that a job survives.
func halfTTL(ttl time.Duration) time.Duration { return ttl / 2 }

func TestFailoverFixNamesSufficientTTL(t *testing.T) {
	required := Requirements{TTL: 30 * time.Second, SurvivableOutage: halfTTL}
	for _, c := range []struct {
		timeout, recovery time.Duration
		want              string
	}{
		{15 * time.Second, 6 * time.Second, ttlFix(time.Minute) + "; or lower the timeout"},
		{60 * time.Second, 2 * time.Second, ttlFix(3*time.Minute) + "; or lower the timeout"},
		{30 * time.Second, 22 * time.Second, ttlFix(2 * time.Minute)},
		{time.Hour, 2 * time.Second, "lower the timeout"},
	} {
		if got := checkFailOver(c.timeout, c.recovery, "the timeout", required).Fix; got != c.want {
			t.Errorf("for a timeout of %v and a recovery of %v, the fix is %q, want %q", c.timeout, c.recovery, got, c.want)
		}
	}
}

func TestReplicasFixSuitsURL(t *testing.T) {
	for want, required := range map[string]Requirements{
		"set replicas=1&ttl=60s in": {TTL: 30 * time.Second},
		"set replicas=1 in":         {TTL: time.Hour},
		"set replicas=all":          {Sentinel: true},
		"each master":               {Cluster: true},
	} {
		if got := required.replicasFix(1); !strings.Contains(got, want) {
			t.Errorf("the fix is %q, want %q", got, want)
		}
	}
}

func TestSentinels(t *testing.T) {
	reply := func(pairs ...string) map[string]string {
		about := map[string]string{
			"ip": "h", "port": "1", "flags": "master", "quorum": "2", "num-other-sentinels": "2", "num-slaves": "2", "down-after-milliseconds": "5000",
		}
		for i := 0; i < len(pairs); i += 2 {
			about[pairs[i]] = pairs[i+1]
		}
		return about
	}
	for what, c := range map[string]struct {
		all          []SentinelStatus
		requirements Requirements
		check        string
		want         Result
	}{
		"three":                  {[]SentinelStatus{{"s1", reply(), nil}, {"s2", reply(), nil}}, Requirements{}, "sentinels", OK},
		"one unreachable":        {[]SentinelStatus{{"s1", nil, errSilent}, {"s2", reply(), nil}}, Requirements{}, "sentinel", Warn},
		"falls back to the next": {[]SentinelStatus{{"s1", nil, errSilent}, {"s2", reply(), nil}}, Requirements{}, "sentinels", OK},
		"all unreachable":        {[]SentinelStatus{{"s1", nil, errSilent}}, Requirements{}, "sentinels", Fail},
		"they do not agree":      {[]SentinelStatus{{"s1", reply(), nil}, {"s2", reply("port", "2"), nil}}, Requirements{}, "sentinel", Fail},
		"the master is down":     {[]SentinelStatus{{"s1", reply("flags", "master,s_down"), nil}}, Requirements{}, "sentinels", Fail},
		"no replica":             {[]SentinelStatus{{"s1", reply("num-slaves", "0"), nil}}, Requirements{}, "sentinels", Warn},
		"two Sentinels":          {[]SentinelStatus{{"s1", reply("num-other-sentinels", "1"), nil}}, Requirements{}, "sentinels", Warn},
		"quorum of one":          {[]SentinelStatus{{"s1", reply("quorum", "1"), nil}}, Requirements{}, "sentinels", Warn},
		"a short lease":          {[]SentinelStatus{{"s1", reply(), nil}}, Requirements{TTL: 6 * time.Second}, "fail-over", Warn},
		"a long lease":           {[]SentinelStatus{{"s1", reply(), nil}}, Requirements{TTL: 30 * time.Second}, "fail-over", OK},
		"a slow rejoin":          {[]SentinelStatus{{"s1", reply(), nil}}, Requirements{TTL: 30 * time.Second, Replicas: -1}, "fail-over", Warn},
		"time to rejoin":         {[]SentinelStatus{{"s1", reply(), nil}}, Requirements{TTL: time.Minute, Replicas: -1}, "fail-over", OK},
		"no time to restart":     {[]SentinelStatus{{"s1", reply(), nil}}, Requirements{TTL: 56 * time.Second, Replicas: -1}, "fail-over", Warn},
		"a late rejoin":          {[]SentinelStatus{{"s1", reply("down-after-milliseconds", "25000"), nil}}, Requirements{TTL: time.Minute, Replicas: -1}, "fail-over", Warn},
		"no wait for the rejoin": {[]SentinelStatus{{"s1", reply("down-after-milliseconds", "25000"), nil}}, Requirements{TTL: time.Minute}, "fail-over", OK},
		"replicas not required":  {[]SentinelStatus{{"s1", reply(), nil}}, Requirements{Replicas: -2}, "strict", Warn},
		"no scripts":             {[]SentinelStatus{{"s1", reply(), nil}}, Requirements{Plain: true}, "strict", Warn},
		"the default rule":       {[]SentinelStatus{{"s1", reply(), nil}}, Requirements{}, "strict", OK},
		"replicas required":      {[]SentinelStatus{{"s1", reply(), nil}}, Requirements{Replicas: -1}, "strict", OK},
	} {
		c.requirements.SurvivableOutage = halfTTL
		if got := findingOf(t, Sentinels(c.all, c.requirements), c.check); got.Result != c.want {
			t.Errorf("%s: %+v, want %s", what, got, c.want)
		}
	}
}

func TestClusters(t *testing.T) {
	const healthy = "cluster_state:ok\r\ncluster_slots_ok:16384\r\n"
	for what, c := range map[string]struct {
		info        string
		err         error
		nodeTimeout time.Duration
		check       string
		want        Result
	}{
		"healthy":                {healthy, nil, time.Second, "cluster", OK},
		"no response":            {"", errSilent, time.Second, "cluster", Unknown},
		"failed state":           {"cluster_state:fail\r\n", nil, time.Second, "cluster", Fail},
		"slots without a server": {"cluster_state:ok\r\ncluster_slots_ok:9\r\n", nil, time.Second, "cluster", Fail},
		"fast failover":          {healthy, nil, time.Second, "fail-over", OK},
		"slow failover":          {healthy, nil, time.Minute, "fail-over", Warn},
		"default failover":       {healthy, nil, 15 * time.Second, "fail-over", Warn},
		"no replica to promote":  {healthy + "cluster_known_nodes:3\r\ncluster_size:3\r\n", nil, 15 * time.Second, "fail-over", OK},
		"timeout unknown":        {healthy, nil, 0, "fail-over", Unknown},
		"replicas unknown":       {healthy, nil, 0, "strict", OK},
		"replicas":               {healthy + "cluster_known_nodes:6\r\ncluster_size:3\r\n", nil, 0, "strict", OK},
		"no replica":             {healthy + "cluster_known_nodes:3\r\ncluster_size:3\r\n", nil, 0, "strict", OK},
	} {
		if got := findingOf(t, Cluster(c.info, c.err, c.nodeTimeout, Requirements{TTL: 30 * time.Second, SurvivableOutage: halfTTL}), c.check); got.Result != c.want {
			t.Errorf("%s: %+v, want %s", what, got, c.want)
		}
	}
}

func TestClusterClaimsReplicasOnlyIfItSawThem(t *testing.T) {
	for _, required := range []Requirements{{}, {Replicas: 1}} {
		for want, findings := range map[string][]Finding{
			"masters may have replicas": Cluster("", errSilent, 0, required),
			"masters have replicas":     Cluster("cluster_known_nodes:6\r\ncluster_size:3\r\n", nil, 0, required),
		} {
			if got := findingOf(t, findings, "strict"); !strings.HasPrefix(got.Reason, want) {
				t.Errorf("got %+v, want %q", got, want)
			}
		}
	}
}

func TestStandbyNotificationHint(t *testing.T) {
	got := findingOf(t, Postgres(&Database{Standby: true, Messages: errSilent}), "messages")
	if got.Result != Warn || !strings.Contains(got.Fix, "primary") {
		t.Errorf("%+v", got)
	}
}
