//go:build unix

package main

import "time"

const sqlPool = 10

var sqlLoads = []struct {
	name, title string
	load        sqlLoad
}{
	{"new-1", "new names, one goroutine", sqlLoad{Clients: 1, Goroutines: 1, Pool: sqlPool}},
	{"new-32", "new names, 32 goroutines", sqlLoad{Clients: 1, Goroutines: 32, Pool: sqlPool}},
	{"new-256", "new names, 256 goroutines", sqlLoad{Clients: 1, Goroutines: 256, Pool: sqlPool}},
	{"reused-256", "own names, 256 goroutines", sqlLoad{Clients: 1, Goroutines: 256, Pool: sqlPool, Reuse: true}},
	{"collide-32", "640 names, 4 clients of 8 goroutines", sqlLoad{Clients: 4, Goroutines: 8, Pool: sqlPool, Names: 640}},
	{"collide-128", "640 names, 4 clients of 32 goroutines", sqlLoad{Clients: 4, Goroutines: 32, Pool: sqlPool, Names: 640}},
	{"one-16", "one name held for 2 ms, 16 clients", sqlLoad{Clients: 16, Goroutines: 1, Pool: sqlPool, Names: 1, Hold: 2 * time.Millisecond}},
}

// sqlTargets has the rates to reach, as ratios to the hand-written table.
var sqlTargets = map[string]float64{
	"sql-postgres-new-32": 1.5, "sql-postgres-new-256": 3.5, "sql-postgres-one-16": 0.65,
	"sql-mysql-new-1": 0.6, "sql-mysql-new-32": 0.8, "sql-mysql-new-256": 1.8,
}

// sqlScenarios lists the scenarios of a busy service on a SQL store.
func sqlScenarios() (all []scenario) {
	add := func(name, title string, s scenario) {
		goals := []goal{{metric: failed}, {metric: rate, than: []string{lastRelease}, atLeast: 0.95}}
		if target, ok := sqlTargets[name]; ok {
			goals = append(goals, goal{metric: rate, than: []string{bareSQL}, atLeast: target})
		}
		all = append(all, named(name, title, s, goals...))
	}
	for _, db := range []struct {
		name, title string
		start       sqlStarter
	}{{"postgres", "PostgreSQL: ", startPostgres}, {"mysql", "MySQL: ", startMySQL}} {
		prefix := "sql-" + db.name + "-"
		for _, network := range []struct {
			name, title string
			roundTrip   time.Duration
		}{{"", "", 0}, {"-far", ", 1 ms round trip", time.Millisecond}} {
			for _, l := range sqlLoads {
				add(prefix+l.name+network.name, db.title+l.title+network.title, inSQL(db.start, network.roundTrip, l.load))
			}
		}
	}
	return all
}
