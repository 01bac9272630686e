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

// newestServers are packages of conda-forge, which has releases that no distribution has yet. One is the oldest PostgreSQL that pgstore takes.
var newestServers = []struct {
	name string
	try  func(ctx context.Context, programs string) (version, said string, err error)
}{
	{"redis-server", tryRedis}, {"valkey-server", tryRedis}, {"postgresql", tryPostgres}, {"postgresql=10", tryPostgres},
}

// newest runs the tests of the stores on these servers, in another order each time, for a short run has time for one or none.
func newest(ctx context.Context, lasts time.Duration, seed uint64) (o outcome) {
	if _, err := exec.LookPath("micromamba"); err != nil {
		return outcome{much: "nothing: it needs micromamba, which installs the servers"}
	}
	ctx, cancel := context.WithTimeout(ctx, lasts)
	defer cancel()
	var done []string
	for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(newestServers)) {
		server := newestServers[i]
		programs, remove, err := install(ctx, server.name)
		var version, said string
		if err == nil {
			version, said, err = server.try(ctx, programs)
			remove()
		}
		switch {
		case ctx.Err() != nil:
		case failed(said, err):
			o.findings = append(o.findings, finding{version + ": " + failure(said), "go run ./verify/cmd/proof -only '^newest$'"})
			done = append(done, version)
		case err != nil:
			o.err = errors.Join(o.err, fmt.Errorf("%s: %w: %s", server.name, err, failure(said)))
		default:
			done = append(done, version)
		}
	}
	o.much = tried(done, len(newestServers))
	return o
}

// install returns the directory of the package's programs.
func install(ctx context.Context, name string) (programs string, remove func(), err error) {
	dir, err := os.MkdirTemp("", "redlatch-newest")
	if err != nil {
		return "", nil, err
	}
	err = os.Chmod(dir, 0o755) // PostgreSQL does not run as root
	if err == nil {
		var said []byte
		if said, err = exec.CommandContext(ctx, "micromamba", "create", "-y", "-q", "-p", dir, "-c", "conda-forge", name).CombinedOutput(); err != nil {
			err = fmt.Errorf("%w: %s", err, said)
		}
	}
	if err != nil {
		os.RemoveAll(dir)
		return "", nil, err
	}
	return filepath.Join(dir, "bin"), func() { os.RemoveAll(dir) }, nil
}

func tryRedis(ctx context.Context, programs string) (version, said string, err error) {
	version, restore, err := serversFrom(programs)
	if err != nil {
		return "", "", err
	}
	defer restore()
	said, err = goTool(ctx, "test", "-count=1", "-timeout=20m", "-run=^(TestConformance|TestCluster|TestDoctor)", "./redisstore", "./cmd/redlatch/e2e")
	return version, said, err
}

func tryPostgres(ctx context.Context, programs string) (version, said string, err error) {
	out, err := exec.CommandContext(ctx, filepath.Join(programs, "postgres"), "--version").Output()
	if err != nil {
		return "", "", err
	}
	path := "PATH=" + programs + string(os.PathListSeparator) + os.Getenv("PATH")
	said, err = goToolWith(ctx, []string{path}, "test", "-count=1", "-timeout=20m", "./pgstore")
	return strings.TrimSpace(string(out)), said, err
}
