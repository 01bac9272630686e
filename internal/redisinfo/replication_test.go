package redisinfo

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

func TestReplication(t *testing.T) {
	r := Parse("# Replication\r\nrole:master\r\nconnected_slaves:6\r\n" +
		"slave0:ip=10.0.0.2,port=6379,state=online,offset=812,lag=0\r\n" +
		"slave1:ip=10.0.0.3,port=6379,state=online,offset=0,lag=9\r\n" + // it loads its first copy
		"slave2:ip=10.0.0.4,port=6379,state=bg_transfer,offset=0,lag=0,type=main-channel\r\n" +
		"slave3:ip=10.0.0.4,port=6379,state=wait_bgsave,offset=0,lag=0,type=rdb-channel\r\n" +
		"slave4:ip=10.0.0.5,port=0,state=online,offset=812,lag=0\r\n" + // a backup
		"slave5:ip=::1,port=6380,state=online,offset=700,lag=7\r\n" +
		"slave_expires_tracked_keys:0\r\nmaster_replid:abc\r\nmaster_replid2:000\r\n").Replication()
	if r.ID != "abc" || r.IsReplica || len(r.Replicas) != 4 || r.Online() != 3 {
		t.Errorf("Replication = %+v, want a master with four replicas, of which three are online", r)
	}
	want := []Replica{{Addr: "10.0.0.2:6379", Online: true, Working: true}, {Addr: "[::1]:6380", Online: true, Working: true}}
	if got := r.Working(); !slices.Equal(got, want) {
		t.Errorf("Working = %v, want %v", got, want)
	}
}

func TestHiddenReplicas(t *testing.T) {
	for _, c := range []struct {
		server, lines string
		hidden        bool
	}{
		{"Redis without replicas", "connected_slaves:0 master_replid:a", false},
		{"Redis with a replica", "connected_slaves:1 slave0:ip=h,port=1,state=online,offset=7 master_replid:a", false},
		{"Redis with a new replica", "connected_slaves:1 slave0:ip=h,port=1,state=online,offset=0 master_replid:a", false},
		{"Redis with a backup", "connected_slaves:1 slave0:ip=h,port=0,state=online,offset=0 master_replid:a", false},
		{"a replica", "role:replica", false},
		{"a service without replicas", "connected_slaves:0", false},
		{"Redis Cloud", "connected_slaves:1 slave0:ip=0.0.0.0,port=0,state=online,offset=0,lag=0", true},
		{"Azure Cache for Redis", "role:master", true},
		{"ElastiCache Serverless", "connected_slaves:1 slave0:ip=127.0.0.1,port=6380,state=online,offset=0,lag=0", true},
		{"Upstash", "", true},
		{"Dragonfly", "connected_slaves:1 slave0:ip=h,port=1,state=online,lag=0 master_replid:a", true},
		{"a managed Dragonfly", "connected_slaves:1 master_replid:a", true},
		{"Kvrocks", "connected_slaves:1 slave0:ip=h,port=1,offset=7,lag=0 master_replid:a", true},
	} {
		if got := Parse(strings.ReplaceAll(c.lines, " ", "\r\n")).Replication().Hidden; got != c.hidden {
			t.Errorf("%s: Hidden = %t, want %t", c.server, got, c.hidden)
		}
	}
}

func TestNodeWithoutUptimeIsUnknown(t *testing.T) {
	for info, want := range map[string]lease.Node{
		"run_id:a\r\nuptime_in_seconds:7\r\n":  {ID: "a", Uptime: 7 * time.Second},
		"run_id:a\r\nuptime_in_seconds:0\r\n":  {ID: "a"},
		"uptime_in_seconds:7\r\n":              {Uptime: 7 * time.Second},
		"run_id:0\r\n":                         {},
		"run_id:a\r\nuptime_in_seconds:-1\r\n": {},
	} {
		if got := Parse(info).Node(); got != want {
			t.Errorf("Node of %q = %+v, want %+v", info, got, want)
		}
	}
}
