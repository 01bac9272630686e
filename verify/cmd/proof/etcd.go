//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// etcdLines lists the release series whose latest patch is tested. `make test` uses the
// distribution's 3.4.
var etcdLines = []string{"v3.5", "v3.6", "v3.7"}

const (
	etcdProgram = `package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
`
	etcdTests = "^(TestConformance|TestPrematureRevocationKeepsClaim|TestNoOverlapWhenPausedLeaderResumes)$"
)

// buildEtcd builds etcd in dir and returns its version. It uses a temporary module, so that
// redlatch does not depend on the server.
func buildEtcd(ctx context.Context, dir, line string) (version string, err error) {
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(etcdProgram), 0o600); err != nil {
		return "", err
	}
	for _, args := range [][]string{
		{"mod", "init", "etcd"}, {"get", "go.etcd.io/etcd/server/v3/etcdmain@" + line}, {"build", "-o", "etcd", "."},
	} {
		if output, err := runProgram(ctx, []string{"GOWORK=off"}, "go", append([]string{"-C", dir}, args...)...); err != nil {
			return "", fmt.Errorf("etcd %s: go %s: %w: %s", line, strings.Join(args, " "), err, tail(output))
		}
	}
	output, err := exec.CommandContext(ctx, filepath.Join(dir, "etcd"), "--version").Output()
	version, _, _ = strings.Cut(strings.TrimPrefix(string(output), "etcd Version: "), "\n")
	return version, err
}

func etcdProofs() []proof {
	var all []proof
	for _, line := range etcdLines {
		p := fixed("etcd/"+line, "Conformance and paused-leader tests on the latest etcd "+line, goTests("etcdstore"), func(ctx context.Context) outcome {
			return tryEtcd(ctx, line, []string{"-tags=proof", "-run=" + etcdTests, "./etcdstore"})
		})
		p.concurrent = true
		all = append(all, p)
	}
	return all
}

func tryEtcd(ctx context.Context, line string, testArgs []string) outcome {
	dir, err := os.MkdirTemp("", "redlatch-etcd")
	if err != nil {
		return outcome{err: err}
	}
	defer os.RemoveAll(dir)
	version, err := buildEtcd(ctx, dir, line)
	if err != nil {
		return outcome{err: err}
	}
	o := goTest(ctx, firstInPath(dir), testArgs...)
	o.detail = "etcd " + version
	return o
}
