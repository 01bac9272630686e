//go:build unix

package main

import "context"

const maintenancePackage = "./verify/maintenance"

// maintenanceProofs repeats rows of the maintenance table on other servers. Each runs alone, because
// the servers must recover before the leases expire.
func maintenanceProofs() []proof {
	var all []proof
	add := func(server string, run func(context.Context) outcome) {
		all = append(all, fixed("maintenance/"+server, "Rows of the maintenance table on "+server, goTests(maintenancePackage), run))
	}
	for _, line := range []string{"v3.5", "v3.6"} {
		add("etcd-"+line, func(ctx context.Context) outcome { return tryEtcd(ctx, line, maintenanceArgs("/^etcd$")) })
	}
	for _, server := range []struct {
		name string
		try  serverTest
		args []string
	}{
		{"redis-server", tryRedis, maintenanceArgs("/^cluster$/^(short|atomic)_migration$", "-atomic-migration")},
		{"valkey-server", tryRedis, maintenanceArgs("/^(redis|cluster)$/^(restart|planned_failover|short_migration)$")},
		{"mysql-server", tryMySQL, maintenanceArgs("/^mysql$")},
	} {
		add(server.name, func(ctx context.Context) outcome { return installAndTry(ctx, server.name, server.try, server.args) })
	}
	return all
}

// maintenanceArgs returns the arguments of go test for the rows that match a pattern.
func maintenanceArgs(rows string, flags ...string) []string {
	return append([]string{"-tags=proof", "-run=" + rows, maintenancePackage}, flags...)
}
