//go:build unix && proof

package wire

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// The JavaScript client. package-lock.json pins the versions and hashes of its libraries.
//
//go:embed node/lock.js node/package.json node/package-lock.json
var javascript embed.FS

// scratch is the temporary directory in which the libraries are installed.
var scratch string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "redlatch-wire-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	scratch = dir
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// installed installs the libraries once for all tests. Two minutes is enough for a slow registry:
// the download is one megabyte, and npm caches it.
var installed = sync.OnceValue(func() error { return npmInstall(scratch, 2*time.Minute) })

// npmInstall installs lock.js and its dependencies in dir. On timeout it kills npm and its
// children. Errors name npm, so that they are not mistaken for a failure of the lock.
func npmInstall(dir string, limit time.Duration, flags ...string) error {
	files, err := fs.Sub(javascript, "node")
	if err != nil {
		return err
	}
	if err := os.CopyFS(dir, files); err != nil {
		return err
	}
	group, err := servertest.NewGroup("")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	stop := context.AfterFunc(ctx, group.End)
	cmd := exec.Command("npm", append([]string{"ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"}, flags...)...)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: group.ID()}
	output, err := cmd.CombinedOutput()
	if stop() {
		group.End()
	}
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("%w: .ci/deps installs it", err)
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("npm ci timed out after %v: the registry is slow or unreachable; output: %s", limit, output)
	case err != nil:
		return fmt.Errorf("npm ci: %w; output: %s", err, output)
	}
	return nil
}

func TestUnresponsiveRegistryIsReported(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections but never responds
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	err = npmInstall(t.TempDir(), 3*time.Second, "--registry=http://"+silent.Addr().String(), "--cache="+t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "npm ci timed out after 3s") {
		t.Errorf("npmInstall = %v, want a timeout", err)
	}
}

// takeNode returns a function that acquires a lock on one or more servers with a library in
// lock.js.
func takeNode(library string) func(t *testing.T, key string, addrs ...string) func() {
	return func(t *testing.T, key string, addrs ...string) func() {
		if err := installed(); err != nil {
			t.Fatal(err)
		}
		return takeProcess(t, library, exec.Command("node", append([]string{filepath.Join(scratch, "lock.js"), library, key}, addrs...)...))
	}
}

func init() {
	others = append(others,
		other{"node-redlock 5", "lock:", takeNode("redlock")},
		other{"node-redlock 4", "lock:", takeNode("redlock4")},
		other{"ioredis", "lock:", takeNode("ioredis")})
	redlockClients["node-redlock 5"], redlockClients["node-redlock 4"] = takeNode("redlock"), takeNode("redlock4")
}
