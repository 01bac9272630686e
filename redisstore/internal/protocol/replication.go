package protocol

import (
	"net"
	"strings"
)

// Replication is the section of INFO with that name.
type Replication struct {
	ID        string // of the data's history; it changes in a failover or restart
	FormerID  string // the ID before the last promotion
	IsReplica bool
	Replicas  []Replica
}

// A Replica is a server that is connected to the master.
type Replica struct {
	Addr    string
	Online  bool // the master has sent its first copy
	Working bool // it has also loaded that copy and acknowledged the stream
}

// ParseReplication reads the output of INFO. It skips backups (redis-cli --rdb), which have port=0, and
// the second connection over which Valkey sends a first copy.
func ParseReplication(info string) (r Replication) {
	for line := range strings.Lines(info) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		number, hasPrefix := strings.CutPrefix(name, "slave")
		switch {
		case name == "master_replid":
			r.ID = value
		case name == "master_replid2":
			r.FormerID = value
		case name == "role":
			r.IsReplica = value == "slave"
		case hasPrefix && strings.Trim(number, "0123456789") == "":
			fields := make(map[string]string)
			for field := range strings.SplitSeq(value, ",") {
				key, text, _ := strings.Cut(field, "=")
				fields[key] = text
			}
			if fields["port"] == "0" || fields["type"] == "rdb-channel" {
				continue
			}
			online := fields["state"] == "online"
			acknowledged := fields["offset"] != "" && fields["offset"] != "0"
			r.Replicas = append(r.Replicas, Replica{
				Addr: net.JoinHostPort(fields["ip"], fields["port"]), Online: online, Working: online && acknowledged,
			})
		}
	}
	return r
}

// Working returns the addresses of the replicas that can acknowledge a write.
func (r Replication) Working() (addrs []string) {
	for _, replica := range r.Replicas {
		if replica.Working {
			addrs = append(addrs, replica.Addr)
		}
	}
	return addrs
}

// Online counts the replicas to which the master has sent a first copy.
func (r Replication) Online() (n int) {
	for _, replica := range r.Replicas {
		if replica.Online {
			n++
		}
	}
	return n
}
