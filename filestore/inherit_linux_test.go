package filestore

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func init() { roles["list"] = list }

// list prints the files under dir that this process inherited.
func list(dir string) error {
	all, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return err
	}
	for _, fd := range all {
		if to, err := os.Readlink(filepath.Join("/proc/self/fd", fd.Name())); err == nil && strings.HasPrefix(to, dir) {
			fmt.Println(to)
		}
	}
	return nil
}

// The Store opens every kind of file before it starts the child.
func TestChildInheritsNoDescriptor(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	for i := range 100 {
		join(t, s, fmt.Sprint("n", i), claim(time.Hour))
	}
	line, err := s.Lifeline()
	must(t, err)
	defer line.Close()
	own := 0
	fds, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	for _, fd := range fds {
		if to, _ := os.Readlink(filepath.Join("/proc/self/fd", fd.Name())); strings.HasPrefix(to, dir) {
			own++
		}
	}
	if own < 40 {
		t.Fatalf("it has only %d files open", own)
	}
	p := start(t, "list", dir)
	for {
		inherited, err := p.out.ReadString('\n')
		if err != nil {
			break
		}
		t.Errorf("the child inherited %s", inherited)
	}
}
