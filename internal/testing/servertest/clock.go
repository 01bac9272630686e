//go:build unix

package servertest

import (
	_ "embed"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"
)

//go:embed testdata/clock.c
var clockSource []byte

// clock returns the compiled clock shim. It is cached because compiling takes longer than starting
// a server.
var clock = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "redlatch")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	source, shim := filepath.Join(dir, "clock.c"), filepath.Join(dir, "clock.so")
	if err := os.WriteFile(source, clockSource, 0o600); err != nil {
		return nil, err
	}
	cc := os.Getenv("CC")
	if cc == "" {
		cc = "gcc"
	}
	if out, err := exec.Command(cc, "-O1", "-shared", "-fPIC", "-o", shim, source).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cc, err, out)
	}
	return os.ReadFile(shim)
})

// installClock preloads a shim that lets tests set the server's wall clock. libfaketime would hang
// redis-server.
func (s *RedisServer) installClock() error {
	compiled, err := clock()
	if err != nil {
		return err
	}
	shim := s.file("clock.so")
	if err := os.WriteFile(shim, compiled, 0o600); err != nil {
		return err
	}
	if err := os.WriteFile(s.file("clock"), make([]byte, 16), 0o600); err != nil {
		return err
	}
	s.env = []string{"LD_PRELOAD=" + shim, "REDLATCH_TEST_CLOCK=" + s.file("clock")}
	return nil
}

// ClockStands freezes the server's wall clock at a Unix time in microseconds. It requires
// RedisConfig.Clock.
func (s *RedisServer) ClockStands(us int64) { s.setClock(0, us) }

// ClockAhead offsets the server's wall clock by d, which may be negative. It requires
// RedisConfig.Clock.
func (s *RedisServer) ClockAhead(d time.Duration) { s.setClock(8, d.Microseconds()) }

func (s *RedisServer) setClock(at int64, us int64) {
	f, err := os.OpenFile(s.file("clock"), os.O_WRONLY, 0)
	if err != nil {
		s.fail(err)
		return
	}
	defer f.Close()
	if _, err := f.WriteAt(binary.NativeEndian.AppendUint64(nil, uint64(us)), at); err != nil {
		s.fail(err)
	}
}
