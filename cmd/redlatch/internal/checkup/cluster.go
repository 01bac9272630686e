package checkup

import "time"

// Cluster is what is found of a cluster as a whole: by what a node says in CLUSTER INFO, and
// in its configuration of how long a master is silent until a replica takes its place (0: it
// does not say).
func Cluster(info string, err error, silence time.Duration, t Requirements) []Finding {
	about := parseInfo(info)
	strict := checkWaits("masters have replicas", t)
	nodes, _ := about.number("cluster_known_nodes")
	if masters, known := about.number("cluster_size"); known && nodes == masters {
		strict = ok("no master has a replica, so there is no fail-over that could forget a lock")
	}
	return []Finding{
		named("cluster", checkSlots(about, err)),
		named("fail-over", checkSilence(silence, t)),
		named("strict", strict),
	}
}

const slots = 16384

func checkSlots(about fields, err error) Finding {
	const fix = "see CLUSTER NODES for what has failed"
	covered, _ := about.number("cluster_slots_ok")
	switch {
	case err != nil:
		return unknown("grant +cluster|info", "CLUSTER INFO is not answered: %v", err)
	case about["cluster_state"] != "ok":
		return fail(fix, "its state is %q: locks are refused", about["cluster_state"])
	case covered < slots:
		return fail(fix, "%d of %d slots have a server: some names cannot be locked", covered, slots)
	}
	return ok("all slots have a server")
}

func checkSilence(silence time.Duration, t Requirements) Finding {
	if silence == 0 {
		return unknown("", "how long it takes is not told: see in the server's console what cluster-node-timeout is")
	}
	return checkFailOver(silence+6*time.Second, t) // an election, after all have noticed
}
