//go:build unix

package kvstore

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/stores"
)

// startServer returns the socket of a new server.
func startServer(t *testing.T) string {
	dir, err := os.MkdirTemp("", "kv") // the path of t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "socket")
	server := exec.Command("redis-server", "--port", "0", "--unixsocket", socket, "--dir", dir, "--save", "")
	log, err := server.StdoutPipe()
	if err == nil {
		err = server.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	for lines := bufio.NewScanner(log); lines.Scan(); {
		if strings.Contains(strings.ToLower(lines.Text()), "ready to accept connections") {
			go func() { _, _ = io.Copy(io.Discard, log) }()
			return socket
		}
	}
	t.Fatal("the server exited")
	return ""
}

func TestOpenByURL(t *testing.T) {
	url := "kv:" + startServer(t)
	tryLock := func() error {
		s, err := stores.Open(t.Context(), url, stores.Options{})
		if err != nil {
			return err
		}
		t.Cleanup(func() { s.Close() })
		locks, err := redlatch.New(s, redlatch.Config{OnUnavailable: redlatch.Wait})
		if err != nil {
			return err
		}
		t.Cleanup(func() { _ = locks.Close(t.Context()) })
		_, err = locks.TryLock(t.Context(), "report", redlatch.Options{TTL: 10 * time.Minute})
		return err
	}
	if err := tryLock(); err != nil {
		t.Fatal(err)
	}
	if err := tryLock(); !errors.Is(err, redlatch.ErrHeld) {
		t.Errorf("the second client got %v, want ErrHeld", err)
	}
	url += "?unknown=1"
	if err := tryLock(); !errors.Is(err, redlatch.ErrInvalid) {
		t.Errorf("with an unknown parameter: got %v, want ErrInvalid", err)
	}
}
