//go:build unix

package torture

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync"

	"github.com/redlatch/redlatch/verify/history"
)

// register is the resource that the locks protect. It runs in the coordinating process, rejects
// writes with stale fences, and records every attempt.
type register struct {
	listener net.Listener
	log      *history.Log

	mu     sync.Mutex
	newest map[string]uint64
	last   map[string]string // the last writer of each name
	holds  int               // number of holds that have written

	// naive disables the fence check.
	naive bool
}

func openRegister(dir string, naive bool) (*register, error) {
	l, err := net.Listen("unix", registerPath(dir))
	if err != nil {
		return nil, err
	}
	log, err := history.OpenLog(dir, "register")
	if err != nil {
		l.Close()
		return nil, err
	}
	r := &register{listener: l, log: log, newest: make(map[string]uint64), last: make(map[string]string), naive: naive}
	go r.serve() // until it is closed
	return r, nil
}

func registerPath(dir string) string { return filepath.Join(dir, "register.sock") }

func (r *register) serve() {
	for {
		conn, err := r.listener.Accept()
		if err != nil {
			return
		}
		go func() { // until the worker disconnects
			defer conn.Close()
			for lines := bufio.NewScanner(conn); lines.Scan(); {
				var w write
				if _, err := fmt.Sscanf(lines.Text(), "%q %q %d %d", &w.Process, &w.Name, &w.Call, &w.Fence); err != nil {
					return
				}
				if _, err := fmt.Fprintln(conn, r.write(w)); err != nil {
					return
				}
			}
		}()
	}
}

// write is a write request.
type write struct {
	Process, Name string
	Call, Fence   uint64
}

// write reports whether w was accepted. Fences are unique, so an equal fence from another hold is
// also stale.
func (r *register) write(w write) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	by := fmt.Sprint(w.Process, "/", w.Call)
	accepted := r.naive || w.Fence > r.newest[w.Name] || w.Fence == r.newest[w.Name] && r.last[w.Name] == by
	kind := history.Refused
	if accepted {
		kind = history.Wrote
		if r.last[w.Name] != by {
			r.holds++
		}
		r.newest[w.Name], r.last[w.Name] = w.Fence, by
	}
	r.log.Add(history.Record{Kind: kind, Process: w.Process, Name: w.Name, Call: w.Call, Fence: w.Fence, At: history.Now()})
	return accepted
}

// written returns the number of holds that have written.
func (r *register) written() int {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.holds
}

func (r *register) close() error { return errors.Join(r.listener.Close(), r.log.Close()) }

// registerClient is a worker's connection to the register.
type registerClient struct {
	mu      sync.Mutex
	conn    net.Conn
	replies *bufio.Reader
}

func dialRegister(dir string) (*registerClient, error) {
	conn, err := net.Dial("unix", registerPath(dir))
	if err != nil {
		return nil, err
	}
	return &registerClient{conn: conn, replies: bufio.NewReader(conn)}, nil
}

// write deliberately does not check that the lock is still valid. That simulates a process that
// pauses between the check and the write.
func (r *registerClient) write(w write) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if _, err := fmt.Fprintf(r.conn, "%q %q %d %d\n", w.Process, w.Name, w.Call, w.Fence); err != nil {
		return err
	}
	_, err := r.replies.ReadString('\n')
	return err
}
