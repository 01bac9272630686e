package servertest

import (
	"strconv"
	"testing"
	"time"
)

func TestFailoverLosesUnreplicatedWrites(t *testing.T) {
	t.Parallel()
	r := Sentinel(t, ReplicatedConfig{DownAfter: Patience}) // prevents automatic failovers
	old := r.Master()
	MustDo(t, old, "SET", "kept", "1")
	r.Copied()
	r.Cut(old)
	MustDo(t, old, "SET", "lost", "1")
	if was := r.FailOver(); was != old {
		t.Fatalf("%s was the master, not %s", was.Addr(), old.Addr())
	}
	now := r.Master()
	if got := MustDo(t, now, "MGET", "kept", "lost").([]any); got[0] != "1" || got[1] != nil {
		t.Errorf("the new master has %v, want only the first", got)
	}
	_, _ = old.Do("SET", "late", "1") // usually it has not been demoted yet
	r.Mend()
	if got := MustDo(t, old, "MGET", "lost", "late").([]any); got[0] != nil || got[1] != nil {
		t.Errorf("the old master still has %v", got)
	}
	for _, s := range r.Sentinels {
		MustDo(t, s, "SENTINEL", "SET", Service, "down-after-milliseconds", "500")
	}
	now.Kill()
	r.Moved(now)
	Eventually(t, Patience, "the next master to accept a write", func() bool {
		_, err := r.Master().Do("SET", "x", "1")
		return err == nil
	})
}

// Sentinels close a server's connections when they change its role, so any command can fail. That
// must not trigger a second failover, which would restore the old master.
func TestFailoverSurvivesClosedConnections(t *testing.T) {
	t.Parallel()
	r := Sentinel(t, ReplicatedConfig{Replicas: 1, DownAfter: Patience}) // prevents automatic failovers
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			case <-time.After(100 * time.Microsecond):
			}
			for _, s := range r.Nodes {
				_, _ = s.Do("CLIENT", "KILL", "ADDR", s.Socket()+":0") // this package's connections
			}
		}
	}()
	defer func() { close(stop); <-stopped }()

	old := r.Master()
	for range 2 {
		r.Cut(old)
		r.FailOver()
		Eventually(t, Patience, "the failover to end", func() bool {
			_, inProgress, err := r.watched()
			return err == nil && !inProgress
		})
		if r.Master() == old {
			t.Errorf("%s is the master again", old.Addr())
		}
		r.Mend()
		old = r.Master()
	}
}

// If Mend runs during a failover, it can demote the new master before the first sentinel knows of
// the promotion. The sentinels then name a master that is a replica.
func TestMendPromotesAMasterThatWasDemoted(t *testing.T) {
	t.Parallel()
	r := Sentinel(t, ReplicatedConfig{Replicas: 1, Sentinels: 1, DownAfter: time.Hour}) // prevents automatic failovers
	master, replica := r.Nodes[0], r.Nodes[1]
	MustDo(t, master, "REPLICAOF", "127.0.0.1", strconv.Itoa(replica.port))
	r.Mend()
	MustDo(t, master, "SET", "x", "1")
	r.Copied()
	if got := MustDo(t, replica, "GET", "x"); got != "1" {
		t.Errorf("the replica has %v, want the master's write", got)
	}
}
