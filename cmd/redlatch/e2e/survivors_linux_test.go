package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

func init() { roles["without-kill"] = execWithoutKill }

// execWithoutKill executes a program in which sending KILL fails with EPERM, as it does for a process
// of another user. Unlike a second user, a seccomp filter needs no privileges and also binds root.
func execWithoutKill(args []string) error {
	const (
		load, jumpIfEqual, ret = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K

		// These are offsets in struct seccomp_data on a little-endian system.
		callNumber, secondArgument = 0, 24
	)
	filter := []unix.SockFilter{
		{Code: load, K: callNumber},
		{Code: jumpIfEqual, K: unix.SYS_KILL, Jt: 1},
		{Code: jumpIfEqual, K: unix.SYS_PIDFD_SEND_SIGNAL, Jf: 3},
		{Code: load, K: secondArgument},
		{Code: jumpIfEqual, K: uint32(unix.SIGKILL), Jf: 1},
		{Code: ret, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: ret, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread() // the filter applies to this thread
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	if _, _, errno := syscall.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return errno
	}
	return syscall.Exec(args[0], args, os.Environ())
}

// stubbornScript ignores TERM, and runs for as long as the file $0 exists.
const stubbornScript = `trap "" TERM; echo started; while test -e "$0"; do sleep 0.05; done`

const survivorWarning = "still has running processes after KILL; they belong to another user"

// startWithoutKill starts redlatch with the words of args, and a script that it cannot kill. The file
// $0 exists until finish is called.
func startWithoutKill(t *testing.T, store, args, script string) (p *proc, finish func()) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "running")
	replaceFile(t, file, "")
	argv := role("without-kill", append([]string{binary}, under(args, "sh", "-c", script, file)...)...)
	p = &proc{t: t, cmd: exec.Command(argv[0], argv[1:]...), ended: make(chan struct{})}
	p.cmd.Env = environ(urlVariable + "=" + store)
	p.run()
	finish = func() { _ = os.Remove(file) } // it is called twice in most tests
	t.Cleanup(finish)
	return p, finish
}

// wantSurvivorsRecorded waits for a run with the outcome, and checks that its reason names the survivors.
func wantSurvivorsRecorded(t *testing.T, store, outcome, cause string) {
	t.Helper()
	job := waitForHistory(t, store, "a run that is "+outcome, func(job view.Job) bool {
		return len(job.Runs) > 0 && job.Runs[0].Outcome == outcome && job.Runs[0].Reason != nil
	})
	wantContains(t, *job.Runs[0].Reason, "could not be stopped", "another user", cause)
}

func wantNoClaimOfAStop(t *testing.T, p *proc) {
	t.Helper()
	if text := p.err.String(); strings.Contains(text, "was stopped") || !strings.Contains(text, "could not be stopped") {
		t.Errorf("stderr = %q, want it to say only that the command could not be stopped", text)
	}
}

func TestSurvivorsOfMaxRuntimeAreReportedAndKeepTheLock(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ flags, script string }{
		"guard":    {"", stubbornScript},
		"no guard": {"--no-guard", stubbornScript},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := redisURL(t)
			p, finish := startWithoutKill(t, store, "run --history --max-runtime 0.1s --grace 0s "+c.flags+" x", c.script)
			p.waitFor(&p.err, survivorWarning)
			start(t, store, "run", "x", "true").want(codeHeld)
			finish()
			wantNoClaimOfAStop(t, p.want(codeMaxRuntime))
			wantSurvivorsRecorded(t, store, "max_runtime", "--max-runtime")
		})
	}
}

func TestHistoryDoesNotClaimThatBackgroundSurvivorsStopped(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	p, finish := startWithoutKill(t, store, "run --history --wait-background=false --grace 0s x", `trap "" TERM; while test -e "$0"; do sleep 0.05; done &`)
	p.waitFor(&p.err, survivorWarning)
	finish()
	p.want(0)
	for _, report := range []*proc{start(t, store, "history", "x").want(0), start(t, store, "history", "--failed", "-q").want(1)} {
		text := report.out.String()
		wantContains(t, text, "left background processes")
		if strings.Contains(text, "processes stopped") || strings.Contains(text, "were stopped") {
			t.Errorf("the history claims a stop:\n%s", text)
		}
	}
}

// sudo passes TERM on, so its command can be stopped although it cannot be killed.
func TestCommandThatObeysTermIsNoSurvivor(t *testing.T) {
	t.Parallel()
	p, _ := startWithoutKill(t, redisURL(t), "run --max-runtime 0.1s --ttl 10m --grace 2m x", "exec sleep 1000")
	text := p.want(codeMaxRuntime).err.String()
	if !strings.Contains(text, "the command was stopped") || strings.Contains(text, "after KILL") {
		t.Errorf("stderr = %q, want a stopped command and no survivors", text)
	}
}
