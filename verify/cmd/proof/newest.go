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

// newestServers lists conda-forge packages: the latest servers, and the oldest PostgreSQL that
// pgstore supports.
var newestServers = []struct {
	name string
	try  func(ctx context.Context, programs string) (version, output string, err error)
}{
	{"redis-server", tryRedis}, {"valkey-server", tryRedis}, {"postgresql", tryPostgres}, {"postgresql=10", tryPostgres},
}

// newest tests the stores on newestServers, in random order because a short run may reach only one.
func newest(ctx context.Context, budget time.Duration, seed uint64) (o outcome) {
	if _, err := exec.LookPath("micromamba"); err != nil {
		return outcome{coverage: "skipped: micromamba is required to install the servers"}
	}
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	var done []string
	for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(newestServers)) {
		server := newestServers[i]
		programs, remove, err := install(ctx, server.name)
		var version, output string
		if err == nil {
			version, output, err = server.try(ctx, programs)
			remove()
		}
		switch {
		case ctx.Err() != nil:
		case failed(output, err):
			o.findings = append(o.findings, finding{version + ": " + failure(output), "go run ./verify/cmd/proof -only '^newest$'"})
			done = append(done, version)
		case err != nil:
			o.err = errors.Join(o.err, fmt.Errorf("%s: %w: %s", server.name, err, failure(output)))
		default:
			done = append(done, version)
		}
	}
	o.coverage = tried(done, len(newestServers))
	return o
}

// install installs a package and returns its bin directory.
func install(ctx context.Context, name string) (programs string, remove func(), err error) {
	dir, err := os.MkdirTemp("", "redlatch-newest")
	if err != nil {
		return "", nil, err
	}
	err = os.Chmod(dir, 0o755) // PostgreSQL does not run as root
	if err == nil {
		var output []byte
		if output, err = exec.CommandContext(ctx, "micromamba", "create", "-y", "-q", "-p", dir, "-c", "conda-forge", name).CombinedOutput(); err != nil {
			err = fmt.Errorf("%w: %s", err, output)
		}
	}
	if err != nil {
		os.RemoveAll(dir)
		return "", nil, err
	}
	return filepath.Join(dir, "bin"), func() { os.RemoveAll(dir) }, nil
}

func tryRedis(ctx context.Context, programs string) (version, output string, err error) {
	version, restore, err := serversFrom(programs)
	if err != nil {
		return "", "", err
	}
	defer restore()
	output, err = goTool(ctx, "test", "-count=1", "-timeout=20m", "-run=^(TestConformance|TestCluster|TestDoctor)", "./redisstore", "./cmd/redlatch/e2e")
	return version, output, err
}

func tryPostgres(ctx context.Context, programs string) (version, output string, err error) {
	out, err := exec.CommandContext(ctx, filepath.Join(programs, "postgres"), "--version").Output()
	if err != nil {
		return "", "", err
	}
	path := "PATH=" + programs + string(os.PathListSeparator) + os.Getenv("PATH")
	output, err = goToolWith(ctx, []string{path}, "test", "-count=1", "-timeout=20m", "./pgstore")
	return strings.TrimSpace(string(out)), output, err
}
