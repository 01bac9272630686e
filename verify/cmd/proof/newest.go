//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// newestProofs tests the stores on conda-forge's latest servers, and on the oldest PostgreSQL that
// pgstore supports.
func newestProofs() []proof {
	return []proof{
		onServer("redis-server", tryRedisConformance, "./redisstore", "./cmd/redlatch/e2e"),
		onServer("valkey-server", tryRedisConformance, "./redisstore", "./cmd/redlatch/e2e"),
		onServer("postgresql", tryPostgres, "./pgstore"),
		onServer("postgresql=10", tryPostgres, "./pgstore"),
		onServer("mysql-server", tryMySQL, "./mysqlstore/...", "./verify/fenced"),
	}
}

// A serverTest runs go test with the server whose programs are in a directory.
type serverTest func(ctx context.Context, programs string, testArgs []string) outcome

// onServer returns a proof that installs a server, and calls try with the Go packages to test.
func onServer(name string, try serverTest, packages ...string) proof {
	p := fixed("newest/"+name, "Tests on the package "+name+", installed with micromamba", goTests(packages...).withoutProofFiles(), func(ctx context.Context) outcome {
		return installAndTry(ctx, name, try, packages)
	})
	p.concurrent = true
	return p
}

func installAndTry(ctx context.Context, name string, try serverTest, testArgs []string) outcome {
	dir, err := os.MkdirTemp("", "redlatch-newest")
	if err != nil {
		return outcome{err: err}
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // PostgreSQL does not run as root
		return outcome{err: err}
	}
	if output, err := exec.CommandContext(ctx, "micromamba", "create", "-y", "-q", "-p", dir, "-c", "conda-forge", name).CombinedOutput(); err != nil {
		return outcome{err: fmt.Errorf("%w: %s", err, output)}
	}
	return try(ctx, filepath.Join(dir, "bin"), testArgs)
}

func tryRedisConformance(ctx context.Context, programs string, packages []string) outcome {
	return tryRedis(ctx, programs, append([]string{"-run=^(TestConformance|TestCluster|TestDoctor)"}, packages...))
}

// tryRedis tests Redis, or Valkey under the name of Redis.
func tryRedis(ctx context.Context, programs string, testArgs []string) outcome {
	if err := os.Symlink("valkey-server", filepath.Join(programs, "redis-server")); err != nil && !errors.Is(err, fs.ErrExist) {
		return outcome{err: err}
	}
	return tryDatabase(ctx, programs, "redis-server", testArgs)
}

func tryPostgres(ctx context.Context, programs string, testArgs []string) outcome {
	return tryDatabase(ctx, programs, "postgres", testArgs)
}

// tryMySQL repeats on MySQL the tests that otherwise run on MariaDB.
func tryMySQL(ctx context.Context, programs string, testArgs []string) outcome {
	return tryDatabase(ctx, programs, "mysqld", testArgs)
}

func tryDatabase(ctx context.Context, programs, server string, testArgs []string) outcome {
	version, err := exec.CommandContext(ctx, filepath.Join(programs, server), "--version").Output()
	if err != nil {
		return outcome{err: err}
	}
	o := goTest(ctx, firstInPath(programs), testArgs...)
	o.detail = strings.TrimSpace(string(version))
	return o
}
