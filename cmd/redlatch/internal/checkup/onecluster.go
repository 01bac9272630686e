package checkup

import "strings"

// checkOneCluster fails if some hosts of an etcd or ZooKeeper URL do not share the others' data. err
// describes the hosts that could not be checked.
func checkOneCluster(separate []string, err error) Finding {
	switch {
	case len(separate) > 0:
		return fail("give all clients the hosts of only one cluster",
			"the hosts are not one cluster, so a lock can have two holders: the others do not share their data with %s", strings.Join(separate, ", "))
	case err != nil:
		return unknown("", "cannot tell whether all hosts are one cluster: %s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return ok("all hosts are one cluster")
}
