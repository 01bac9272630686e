//go:build unix

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// mysqlRelease is the release that reads a row before it releases the lock.
const mysqlRelease = "2f74d14"

// mysqlReleaseScenario compares the MySQL store with that release. Each has its own server and
// creates its own table. It needs the Git history.
func mysqlReleaseScenario() scenario {
	s := scenario{columns: []metric{rate, failed}, base: mysqlRelease, open: func(s server) (all []contender, err error) {
		dir, err := os.MkdirTemp("", "redlatch-bench")
		if err != nil {
			return nil, err
		}
		s.atEnd(func() { os.RemoveAll(dir) })
		const worker = "bench/testdata/mysqlworker"
		if out, err := exec.Command("go", "build", "-o", filepath.Join(dir, ours), "github.com/redlatch/redlatch/"+worker).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("building %s: %w: %s", worker, err, out)
		}
		// Without the replacement, the release's workspace downloads one of its own modules.
		script := "go mod edit -replace=github.com/redlatch/redlatch/schedule=../schedule bench/go.mod && " +
			`cp -R "$root/` + worker + `" bench/worker && go build -o ../` + mysqlRelease + " ./bench/worker"
		if err := buildAt(mysqlRelease, filepath.Join(dir, "checkout"), script); err != nil {
			return nil, err
		}
		for _, client := range []string{ours, mysqlRelease} {
			c, err := startWorker(exec.Command(filepath.Join(dir, client), "root@tcp("+s.withMySQL().addr+")/test"))
			if err != nil {
				return nil, err
			}
			s.atEnd(c.end)
			all = append(all, contender{client, func(d time.Duration) (figures, error) {
				rates, err := runRound[float64]([]*child{c}, d)
				if err != nil {
					return nil, err
				}
				return figures{rate: rates[0], failed: 0}, nil
			}})
		}
		return all, nil
	}}
	return named("mysql-release", "MySQL: own names, one goroutine, compared with a release", s,
		goal{metric: rate, than: []string{mysqlRelease}, atLeast: 1.3})
}
