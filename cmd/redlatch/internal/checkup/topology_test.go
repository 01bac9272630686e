package checkup

import (
	"strings"
	"testing"
	"time"
)

// three are servers that are well and know nothing of each other.
func three() []Node {
	var nodes []Node
	for _, name := range []string{"h1", "h2", "h3"} {
		f := well()
		ofQuorum(f)
		f.tells("run_id", name, "master_replid", name)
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
		"all is well":           {func(n []Node) []Node { return n }, "majority", OK, "3 of 3"},
		"one has no vote":       {func(n []Node) []Node { restarted(n[0]); return n }, "majority", OK, "2 of 3"},
		"two have none":         {func(n []Node) []Node { restarted(n[0]); restarted(n[1]); return n }, "majority", Fail, "takes 2"},
		"three":                 {func(n []Node) []Node { return n }, "number", OK, "1 may fail"},
		"an even number":        {func(n []Node) []Node { return append(n, three()[0]) }, "number", Warn, "4 servers"},
		"each another":          {func(n []Node) []Node { return n }, "independent", OK, ""},
		"one twice":             {func(n []Node) []Node { n[2].tells("run_id", "h1"); return n }, "independent", Fail, "h1 and h3 are the same"},
		"one repeats another":   {func(n []Node) []Node { n[2].tells("master_replid", "h2"); return n }, "independent", Fail, "h2 and h3"},
		"one begins to repeat":  {func(n []Node) []Node { n[2].tells("role", "slave"); return n }, "independent", Fail, "h3 is a replica"},
		"one is silent":         {func(n []Node) []Node { n[1].Facts = &Facts{}; return n }, "independent", Unknown, "h2"},
		"clocks that agree":     {func(n []Node) []Node { return n }, "clocks", OK, ""},
		"clocks that do not":    {func(n []Node) []Node { n[2].Clock[0].theirs = n[2].Clock[0].ours.Add(-5 * time.Second); return n }, "clocks", Warn, "ahead of h3"},
		"one that nobody tells": {func(n []Node) []Node { n[2].Clock = nil; return n }, "clocks", Unknown, "h3"},
		"none is told":          {func(n []Node) []Node { return []Node{{"h1", &Facts{}}, {"h2", &Facts{}}} }, "clocks", Unknown, ""},
	} {
		if got := of(t, Quorum(c.change(three())), c.check); got.Result != c.want || !strings.Contains(got.Reason, c.reason) {
			t.Errorf("%s: %+v, want %s and %q", what, got, c.want, c.reason)
		}
	}
}

func TestAnswering(t *testing.T) {
	nodes := three()
	for silent := range 4 {
		if silent > 0 {
			nodes[silent-1].Reach = errSilent
		}
		if got := Reachable(nodes); got != 3-silent {
			t.Errorf("with %d of 3 silent %d answer", silent, got)
		}
	}
}

func TestSentinels(t *testing.T) {
	says := func(pairs ...string) map[string]string {
		about := map[string]string{
			"ip": "h", "port": "1", "flags": "master", "quorum": "2", "num-other-sentinels": "2", "num-slaves": "2", "down-after-milliseconds": "5000",
		}
		for i := 0; i < len(pairs); i += 2 {
			about[pairs[i]] = pairs[i+1]
		}
		return about
	}
	for what, c := range map[string]struct {
		all   []SentinelStatus
		terms Requirements
		check string
		want  Result
	}{
		"three":                     {[]SentinelStatus{{"s1", says(), nil}, {"s2", says(), nil}}, Requirements{}, "sentinels", OK},
		"one is silent":             {[]SentinelStatus{{"s1", nil, errSilent}, {"s2", says(), nil}}, Requirements{}, "sentinel", Warn},
		"another is heard then":     {[]SentinelStatus{{"s1", nil, errSilent}, {"s2", says(), nil}}, Requirements{}, "sentinels", OK},
		"all are silent":            {[]SentinelStatus{{"s1", nil, errSilent}}, Requirements{}, "sentinels", Fail},
		"they do not agree":         {[]SentinelStatus{{"s1", says(), nil}, {"s2", says("port", "2"), nil}}, Requirements{}, "sentinel", Fail},
		"the master is down":        {[]SentinelStatus{{"s1", says("flags", "master,s_down"), nil}}, Requirements{}, "sentinels", Fail},
		"nobody to take its place":  {[]SentinelStatus{{"s1", says("num-slaves", "0"), nil}}, Requirements{}, "sentinels", Warn},
		"two of them":               {[]SentinelStatus{{"s1", says("num-other-sentinels", "1"), nil}}, Requirements{}, "sentinels", Warn},
		"one is enough":             {[]SentinelStatus{{"s1", says("quorum", "1"), nil}}, Requirements{}, "sentinels", Warn},
		"a short lease":             {[]SentinelStatus{{"s1", says(), nil}}, Requirements{TTL: 6 * time.Second}, "fail-over", Warn},
		"a long lease":              {[]SentinelStatus{{"s1", says(), nil}}, Requirements{TTL: 30 * time.Second}, "fail-over", OK},
		"nobody waits for replicas": {[]SentinelStatus{{"s1", says(), nil}}, Requirements{}, "strict", Warn},
		"somebody does":             {[]SentinelStatus{{"s1", says(), nil}}, Requirements{Replicas: -1}, "strict", OK},
	} {
		if got := of(t, Sentinels(c.all, c.terms), c.check); got.Result != c.want {
			t.Errorf("%s: %+v, want %s", what, got, c.want)
		}
	}
}

func TestClusters(t *testing.T) {
	const well = "cluster_state:ok\r\ncluster_slots_ok:16384\r\n"
	for what, c := range map[string]struct {
		info    string
		err     error
		silence time.Duration
		check   string
		want    Result
	}{
		"all is well":            {well, nil, time.Second, "cluster", OK},
		"nobody tells":           {"", errSilent, time.Second, "cluster", Unknown},
		"it has failed":          {"cluster_state:fail\r\n", nil, time.Second, "cluster", Fail},
		"slots without a server": {"cluster_state:ok\r\ncluster_slots_ok:9\r\n", nil, time.Second, "cluster", Fail},
		"a quick fail-over":      {well, nil, time.Second, "fail-over", OK},
		"a slow one":             {well, nil, time.Minute, "fail-over", Warn},
		"one that nobody knows":  {well, nil, 0, "fail-over", Unknown},
		"nobody waits":           {well, nil, 0, "strict", Warn},
		"replicas":               {well + "cluster_known_nodes:6\r\ncluster_size:3\r\n", nil, 0, "strict", Warn},
		"no replica":             {well + "cluster_known_nodes:3\r\ncluster_size:3\r\n", nil, 0, "strict", OK},
	} {
		if got := of(t, Cluster(c.info, c.err, c.silence, Requirements{TTL: 30 * time.Second}), c.check); got.Result != c.want {
			t.Errorf("%s: %+v, want %s", what, got, c.want)
		}
	}
}

func TestAStandbyIsNoBouncer(t *testing.T) {
	got := of(t, Postgres(&Database{Standby: true, Messages: errSilent}), "messages")
	if got.Result != Warn || !strings.Contains(got.Fix, "primary") {
		t.Errorf("%+v", got)
	}
}
