package checkup

import (
	"os"

	"golang.org/x/sys/unix"
)

// daemons lists time synchronization daemons, each with a path that exists while it runs.
var daemons = []struct{ name, path string }{
	{"chrony", "/run/chrony/chronyd.pid"},
	{"chrony", "/run/chronyd.pid"},
	{"ntpd", "/run/ntpd.pid"},
	{timesyncd, "/run/systemd/timesync"},
}

// GatherHost collects the facts about this host.
func GatherHost() Host {
	var h Host
	for _, d := range daemons {
		if _, err := os.Stat(d.path); err == nil {
			h.Daemon = d.name
			break
		}
	}
	state, err := unix.Adjtimex(&unix.Timex{}) // read-only
	h.Synced, h.Err = state != unix.TIME_ERROR, err
	return h
}
