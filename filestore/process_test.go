//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// If roleEnv is set, the test binary runs as a helper process in that role.
const roleEnv = "FILESTORE_TEST_ROLE"

// fileEnv has the descriptor of the file that a helper process inherits.
const fileEnv = "FILESTORE_TEST_FILE"

func TestMain(m *testing.M) {
	if role := os.Getenv(roleEnv); role != "" {
		if err := runRole(role, os.Args[1:]); err != nil {
			fmt.Println("error:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// roles lists the helper roles that do not need runRole to open a Store.
var roles = map[string]func(dir string) error{}

// runRole runs a helper process. It exits when its standard input is closed, so it cannot outlive
// the test.
func runRole(role string, args []string) error {
	if alone := roles[role]; alone != nil {
		return alone(args[0])
	}
	s, err := New(args[0], Options{})
	if err != nil {
		return err
	}
	switch role {
	case "hold": // acquires the lock, prints the fence, and releases on request
		ttl, err := time.ParseDuration(args[2])
		if err != nil {
			return err
		}
		c := claim(ttl)
		st, err := acquire(context.Background(), s, args[1], c)
		if err != nil {
			return err
		}
		fmt.Println("held", st.Ticket)
		if line, _ := bufio.NewReader(os.Stdin).ReadString('\n'); line != "leave\n" {
			return errors.New("input ended without a leave command")
		}
		if _, err := s.Leave(context.Background(), args[1], c.ID, 0, lease.Seal{}); err != nil {
			return err
		}
		fmt.Println("left", time.Now().UnixNano())
		return s.Close()

	case "work": // acquires locks repeatedly and logs each hold
		go func() {
			_, _ = io.Copy(io.Discard, os.Stdin)
			os.Exit(0)
		}()
		return work(s, args)
	}
	return fmt.Errorf("unknown role %q", role)
}

// acquire waits until the claim is held.
func acquire(ctx context.Context, s driver.Store, name string, c lease.Claim) (lease.Standing, error) {
	st, err := s.Join(ctx, name, c)
	for err == nil && st.State == lease.Waiting {
		st, err = s.Wait(ctx, name, c.ID, st.Rev)
	}
	if err == nil && st.State != lease.Held {
		err = fmt.Errorf("the claim is %v", st.State)
	}
	return st, err
}

// A visit is a log entry for entering or leaving the critical section. Each is appended with one
// write while the lock is held, so the log has the real order. Each name has its own log, because
// Wine loses concurrent appends.
type visit struct {
	Name  string
	Fence uint64
	Enter bool
}

// work takes the arguments directory, log directory, names, goroutines and rounds (0 runs until killed).
func work(s *Store, args []string) error {
	names, logs := strings.Split(args[2], ","), make(map[string]*os.File)
	for _, name := range names {
		log, err := os.OpenFile(filepath.Join(args[1], name), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		logs[name] = log
	}
	goroutines, _ := strconv.Atoi(args[3])
	rounds, _ := strconv.Atoi(args[4])
	write := func(v visit) {
		line, _ := json.Marshal(v)
		if _, err := logs[v.Name].Write(append(line, '\n')); err != nil {
			panic(err)
		}
	}
	var all sync.WaitGroup
	failed := make(chan error, goroutines)
	for g := range goroutines {
		all.Go(func() {
			for i := 0; rounds == 0 || i < rounds; i++ {
				name := names[(g+i)%len(names)]
				c := claim(time.Minute)
				st, err := acquire(context.Background(), s, name, c)
				if err == nil {
					write(visit{name, st.Ticket, true})
					// With a coarse clock, a lock released in the tick of its ticket keeps its file.
					for now := s.host.uptime(); rounds > 0 && s.host.uptime() == now; {
						elapsed.Pause(context.Background(), time.Millisecond)
					}
					write(visit{name, st.Ticket, false})
					_, err = s.Leave(context.Background(), name, c.ID, 0, lease.Seal{})
				}
				if err != nil {
					failed <- err
					return
				}
			}
		})
	}
	all.Wait()
	close(failed)
	return <-failed
}

// process is a helper process.
type process struct {
	*exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func start(t *testing.T, role string, args ...string) *process {
	t.Helper()
	return startWith(t, nil, role, args...)
}

// startWith is like start, but passes extra files to the process.
func startWith(t *testing.T, files []*os.File, role string, args ...string) *process {
	t.Helper()
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), roleEnv+"="+role, "GOMAXPROCS=1", "GORACE=atexit_sleep_ms=0")
	for _, f := range files {
		fd, err := inherit(cmd, f)
		must(t, err)
		cmd.Env = append(cmd.Env, fmt.Sprint(fileEnv, "=", fd))
	}
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &process{Cmd: cmd, in: in, out: bufio.NewReader(out)}
	t.Cleanup(p.kill)
	return p
}

func (p *process) kill() {
	_ = p.Process.Kill()
	_ = p.Wait()
}

// expect reads a line that must start with word, and returns the number that follows.
func (p *process) expect(t *testing.T, word string) int64 {
	t.Helper()
	line, err := p.out.ReadString('\n')
	rest, ok := strings.CutPrefix(strings.TrimSpace(line), word+" ")
	n, numErr := strconv.ParseInt(rest, 10, 64)
	if err != nil || !ok || numErr != nil {
		t.Fatalf("the helper printed %q (%v), want %q", line, err, word)
	}
	return n
}

func TestKilledHolderFreesTheLock(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	swept := filepath.Join(dir, sweptFile)
	for ctx := testContext(t); ctx.Err() == nil; elapsed.Pause(ctx, time.Millisecond) {
		if _, err := os.Lstat(swept); err == nil {
			break
		}
	}
	soon := time.Now().Add(sweepEvery - time.Second)
	must(t, os.Chtimes(swept, soon, soon)) // so that the waiter detects the crash before a sweep does
	last := int64(0)
	for range 2 {
		p := start(t, "hold", dir, "n", "1h") // the lease does not expire during the test
		if fence := p.expect(t, "held"); fence <= last {
			t.Fatalf("fence %d after %d", fence, last)
		}
		c := claim(time.Hour)
		queued := join(t, s, "n", c)
		if queued.State != lease.Waiting || queued.Left < 30*time.Minute {
			t.Fatalf("Join while held: %+v", queued)
		}
		result := waitInBackground(t, s, "n", c.ID, queued)
		p.kill()
		got := <-result
		if got.State != lease.Held || got.Lease != c.TTL {
			t.Fatalf("got %+v", got)
		}
		last = int64(got.Ticket)
		leave(t, s, "n", c.ID, lease.Seal{})
	}
}

// waitInBackground starts a Wait and returns once it is registered.
func waitInBackground(t *testing.T, s *Store, name, id string, st lease.Standing) <-chan lease.Standing {
	t.Helper()
	result := make(chan lease.Standing, 1)
	ctx := newWaitContext(testContext(t))
	go func() {
		st, err := s.Wait(ctx, name, id, st.Rev)
		if err != nil {
			t.Errorf("wait %q: %v", name, err)
		}
		result <- st
	}()
	ctx.awaitWaiter()
	return result
}

// waitContext detects that a Wait is registered from its first call to Done.
type waitContext struct {
	context.Context
	once   sync.Once
	asleep chan struct{}
}

func newWaitContext(ctx context.Context) *waitContext {
	return &waitContext{Context: ctx, asleep: make(chan struct{})}
}

func (d *waitContext) Done() <-chan struct{} {
	d.once.Do(func() { close(d.asleep) })
	return d.Context.Done()
}

func (d *waitContext) awaitWaiter() {
	select {
	case <-d.asleep:
	case <-d.Context.Done():
	}
}

// Without a waiter, no process polls for dead holders, so the next Join must detect them.
func TestKilledHolderDoesNotBlockTryLock(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	p := start(t, "hold", dir, "n", "1h")
	p.expect(t, "held")
	c := claim(time.Minute)
	c.NoWait = true
	if st := join(t, s, "n", c); st.State != lease.Busy {
		t.Fatalf("while the holder is alive: %+v", st)
	}
	p.kill()
	for name, err := range s.Names(t.Context(), "") {
		t.Errorf("in use: %q, %v", name, err)
	}
	if st := join(t, s, "n", c); st.State != lease.Held {
		t.Errorf("after the holder was killed: %+v", st)
	}
}

func TestChildrenDoNotInheritTheLock(t *testing.T) {
	dir := t.TempDir()
	s, holder := newStore(t, dir), newStore(t, dir)
	join(t, holder, "n", claim(time.Hour))
	start(t, "guard", dir)
	for _, f := range holder.self.open {
		f.Close() // simulate the holder's exit
	}
	if _, err := acquire(testContext(t), s, "n", claim(time.Minute)); err != nil {
		t.Error(err)
	}
}

// Two processes, each with many goroutines, compete for several names.
func TestProcessesDoNotOverlap(t *testing.T) {
	dir := t.TempDir()
	log := t.TempDir()
	procs := []*process{
		start(t, "work", dir, log, "a,b,c", "8", "10"),
		start(t, "work", dir, log, "a,b,c", "8", "10"),
	}
	for _, p := range procs {
		defer time.AfterFunc(time.Minute, p.kill).Stop() // a hang is a failure
		out, _ := io.ReadAll(p.out)
		if err := p.Wait(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	if n := readLog(t, log, false); n != 2*8*10 {
		t.Errorf("%d visits, want %d", n, 2*8*10)
	}
	if files, err := os.ReadDir(filepath.Join(dir, namesDir)); err != nil || len(files) > 0 {
		t.Errorf("left in the directory: %v, %v", files, err)
	}
}

var kills = flag.Int("kills", 12, "number of worker processes to kill")

// Workers are killed at random points. Holds must not overlap, fences must increase, and every lock
// must be available afterward. For a longer test, use go test ./filestore -run KilledAnywhere
// -kills 200.
func TestProcessesKilledAnywhereBreakNothing(t *testing.T) {
	seed := rand.Uint64()
	rng := rand.New(rand.NewPCG(seed, 2))
	t.Logf("seed %d", seed)
	dir, log := t.TempDir(), t.TempDir()
	names := []string{"a", "b"}
	run := func() *process { return start(t, "work", dir, log, strings.Join(names, ","), "3", "0") }
	procs := []*process{run(), run(), run()}
	size := 0
	for range *kills {
		i := rng.IntN(len(procs))
		// Wait for progress since the last kill.
		for deadline := time.Now().Add(time.Minute); ; {
			if now := len(logText(t, log)); now > size+200 {
				size = now
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("seed %d: no progress", seed)
			}
			elapsed.Pause(t.Context(), time.Millisecond)
		}
		elapsed.Pause(t.Context(), time.Duration(rng.IntN(6000))*time.Microsecond)
		procs[i].kill()
		procs[i] = run()
	}
	for _, p := range procs {
		p.kill()
	}
	t.Logf("%d visits", readLog(t, log, true))
	s := newStore(t, dir)
	for _, name := range names {
		c := claim(time.Minute)
		if st := join(t, s, name, c); st.State != lease.Held {
			t.Errorf("seed %d: all are dead and %q is %v", seed, name, st.State)
		}
		leave(t, s, name, c.ID, lease.Seal{})
	}
}

// logText returns the logs in dir, one after another.
func logText(t *testing.T, dir string) (all string) {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			t.Fatal(err)
		}
		all += string(text)
	}
	return all
}

// readLog validates and counts the visits. If killed is true, a visit may lack its exit entry.
func readLog(t *testing.T, dir string, killed bool) int {
	t.Helper()
	inside, last, n := make(map[string]uint64), make(map[string]uint64), 0
	for line := range strings.Lines(logText(t, dir)) {
		var v visit
		if err := json.Unmarshal([]byte(line), &v); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		if !v.Enter {
			if inside[v.Name] != v.Fence {
				t.Errorf("%q: %d leaves while %d is inside", v.Name, v.Fence, inside[v.Name])
			}
			inside[v.Name] = 0
			continue
		}
		n++
		if inside[v.Name] != 0 && !killed {
			t.Errorf("%q: %d enters while %d is inside", v.Name, v.Fence, inside[v.Name])
		}
		if v.Fence <= last[v.Name] {
			t.Errorf("%q: fence %d after %d", v.Name, v.Fence, last[v.Name])
		}
		inside[v.Name], last[v.Name] = v.Fence, v.Fence
	}
	return n
}
