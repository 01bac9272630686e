package protocol

import (
	"slices"
	"testing"
)

func TestParseReplication(t *testing.T) {
	r := ParseReplication("# Replication\r\nrole:master\r\nconnected_slaves:6\r\n" +
		"slave0:ip=10.0.0.2,port=6379,state=online,offset=812,lag=0\r\n" +
		"slave1:ip=10.0.0.3,port=6379,state=online,offset=0,lag=9\r\n" + // it loads its first copy
		"slave2:ip=10.0.0.4,port=6379,state=bg_transfer,offset=0,lag=0,type=main-channel\r\n" +
		"slave3:ip=10.0.0.4,port=6379,state=wait_bgsave,offset=0,lag=0,type=rdb-channel\r\n" +
		"slave4:ip=10.0.0.5,port=0,state=online,offset=812,lag=0\r\n" + // a backup
		"slave5:ip=::1,port=6380,state=online,offset=700,lag=1\r\n" +
		"slave_expires_tracked_keys:0\r\nmaster_replid:abc\r\nmaster_replid2:000\r\n")
	if r.ID != "abc" || r.IsReplica || len(r.Replicas) != 4 || r.Online() != 3 {
		t.Errorf("ParseReplication = %+v, want a master with four replicas, of which three are online", r)
	}
	if got, want := r.Working(), []string{"10.0.0.2:6379", "[::1]:6380"}; !slices.Equal(got, want) {
		t.Errorf("Working = %v, want %v", got, want)
	}
}
