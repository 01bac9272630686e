//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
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
		if output, err := goToolWith(ctx, []string{"GOWORK=off"}, append([]string{"-C", dir}, args...)...); err != nil {
			return "", fmt.Errorf("etcd %s: go %s: %w: %s", line, strings.Join(args, " "), err, output[max(0, len(output)-1000):])
		}
	}
	output, err := exec.CommandContext(ctx, filepath.Join(dir, "etcd"), "--version").Output()
	version, _, _ = strings.Cut(strings.TrimPrefix(string(output), "etcd Version: "), "\n")
	return version, err
}

// etcds tests etcdstore on each series, in random order because a short run may reach only one.
func etcds(ctx context.Context, budget time.Duration, seed uint64) (o outcome) {
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	var done []string
	for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(etcdLines)) {
		version, finding, err := etcdOf(ctx, etcdLines[i])
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			o.err = errors.Join(o.err, err)
			continue
		}
		done = append(done, version)
		if finding != nil {
			o.findings = append(o.findings, *finding)
		}
	}
	o.coverage = tried(done, len(etcdLines))
	return o
}

func etcdOf(ctx context.Context, line string) (version string, found *finding, err error) {
	dir, err := os.MkdirTemp("", "redlatch-etcd")
	if err != nil {
		return "", nil, err
	}
	defer os.RemoveAll(dir)
	if version, err = buildEtcd(ctx, dir, line); err != nil {
		return "", nil, err
	}
	path := "PATH=" + dir + string(os.PathListSeparator) + os.Getenv("PATH")
	output, err := goToolWith(ctx, []string{path}, "test", "-tags=proof", "-count=1", "-timeout=20m", "-run="+etcdTests, "./etcdstore")
	if failed(output, err) {
		return version, &finding{"etcd " + version + ": " + failure(output), "go run ./verify/cmd/proof -only '^etcd$'"}, nil
	}
	if err != nil {
		err = fmt.Errorf("etcd %s: %w: %s", version, err, failure(output))
	}
	return version, nil, err
}
