package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func init() {
	// listen prints the first console event and exits. With an argument, it types Ctrl-C itself.
	roles["listen"] = func(args []string) error {
		events := make(chan os.Signal, 1)
		process.Notify(events)
		fmt.Println("listening")
		if len(args) > 0 {
			console, err := os.Open("CONIN$")
			if err != nil {
				return err
			}
			defer console.Close()
			if err := windows.GenerateConsoleCtrlEvent(windows.CTRL_C_EVENT, 0); err != nil {
				return err
			}
		}
		_, err := fmt.Println("received", process.SignalName(<-events))
		return err
	}
	// stubborn runs until it is killed.
	roles["stubborn"] = func([]string) error {
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
		return roles["await"]([]string{""})
	}
	// escape tries to start a command outside the job.
	roles["escape"] = func(args []string) error {
		cmd := subcommand(args)
		cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_BREAKAWAY_FROM_JOB}
		if err := cmd.Run(); !errors.Is(err, windows.ERROR_ACCESS_DENIED) {
			return fmt.Errorf("got %v, want access denied", err) //nolint:errorlint // err may be nil
		}
		return nil
	}
}

// awaiting waits for the await role to start, and returns a function that reports whether it has exited.
func awaiting(p *proc) (exited func() bool) {
	p.t.Helper()
	p.waitFor(&p.out, "awaiting ")
	pid, _ := strconv.Atoi(regexp.MustCompile(`awaiting (\d+)`).FindStringSubmatch(p.out.String())[1])
	h, err := windows.OpenProcess(windows.SYNCHRONIZE|windows.PROCESS_TERMINATE|windows.PROCESS_QUERY_LIMITED_INFORMATION, false, uint32(pid))
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _, _ = windows.TerminateProcess(h, 1), windows.CloseHandle(h) })
	return func() bool {
		var code uint32
		return windows.GetExitCodeProcess(h, &code) == nil && code != uint32(windows.STATUS_PENDING)
	}
}

// startWithFlags is like start, with process creation flags.
func startWithFlags(t *testing.T, flags uint32, store string, args ...string) *proc {
	t.Helper()
	p := &proc{t: t, cmd: exec.Command(binary, args...), ended: make(chan struct{})}
	p.cmd.Env, p.cmd.SysProcAttr = environ(urlVariable+"="+store), &syscall.SysProcAttr{CreationFlags: flags}
	p.run()
	return p
}

func createFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func wantOutput(p *proc, want string) {
	p.t.Helper()
	if got := strings.TrimSpace(p.want(0).out.String()); got != want {
		p.t.Errorf("%q printed %s, want %s; stderr %q", p.args, got, want, p.err.String())
	}
}

func TestFirstCommandOfTheReadme(t *testing.T) {
	t.Parallel()
	wantOutput(startEnv(t, environ("LOCALAPPDATA="+t.TempDir()), "run", "--store", "file:", "hello", "--", "echo", "hi"), "hi")
}

func TestBuiltinArgumentsStayText(t *testing.T) {
	t.Parallel()
	wantOutput(start(t, redisURL(t), "run", "job", "--", "echo", "a&exit 9"), `"a&exit 9"`)
}

func TestShellReceivesQuotes(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	wantOutput(start(t, store, "run", "-c", `echo "a b"`, "job"), `"a b"`)
	wantOutput(start(t, store, "run", "job", "--", "cmd", "/c", `echo "a b"`), `"a b"`)
	wantOutput(start(t, store, "flock", "job", "-c", `"`+role("")[0]+`" -role print "a b" c`), `["a b" "c"]`)
}

func TestShellRunsAPathWithSpaces(t *testing.T) {
	t.Parallel()
	script := createFile(t, filepath.Join(t.TempDir(), "a b.bat"), "@echo ran\r\n")
	wantOutput(start(t, redisURL(t), "run", "-c", script, "job"), "ran")
}

func TestOnlyFlockUsesTheShellVariable(t *testing.T) {
	t.Parallel()
	store := urlVariable + "=" + redisURL(t)
	env := environ(store, "SHELL="+createFile(t, filepath.Join(t.TempDir(), "sh.bat"), "@echo own %1\r\n"))
	wantOutput(startEnv(t, env, "run", "--shell", "-c", "echo hi", "job"), "hi")
	wantOutput(startEnv(t, env, "flock", "job", "-c", "echo hi"), "own -c")
	wantOutput(startEnv(t, environ(store, "SHELL=CMD.exe"), "flock", "job", "-c", "echo hi"), "hi")
}

func TestBatchArgumentsStayText(t *testing.T) {
	t.Parallel()
	testBatchArguments(t, awkwardArgs)
}

func testBatchArguments(t *testing.T, args []string) {
	script := createFile(t, filepath.Join(t.TempDir(), "a & b.bat"), `@"`+role("")[0]+"\" -role print %*\r\n")
	for _, name := range []string{script, script + ". ", strings.TrimSuffix(script, ".bat")} {
		wantOutput(start(t, redisURL(t), under("run job", append([]string{name}, args...)...)...), fmt.Sprintf("%q", args))
	}
}

func TestWhatCannotWorkFailsBeforeTheLock(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	start(t, store, "hold", "job", "--for", longTTL).want(0)
	script := createFile(t, filepath.Join(t.TempDir(), "job.cmd"), "")
	for _, c := range []struct {
		args    []string
		code    int
		message string
	}{
		{under("run job", script, "a\nb"), 126, "newline"},
		{[]string{"run", "-c", "echo a\necho b", "job"}, 126, "newline"},
		{[]string{"elect", "--on-lost", "echo a\necho b", "job"}, 126, "newline"},
		{under("run job", "no-such-command"), 127, "not found"},
		{under("run --on-lost HUP job", "echo"), codeUsage, "use term, kill or warn"},
		{under("run --signal-map TERM=INT job", "echo"), codeUsage, "Windows has no signals"},
	} {
		wantContains(t, start(t, store, c.args...).want(c.code).err.String(), c.message)
	}
}

func TestExitCodesHave32Bits(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	for _, code := range []int{259, 0xC0000005, 0xFFFFFFFF} {
		p := start(t, store, under("run --json --history job", role("exit", strconv.Itoa(code))...)...).want(code)
		if doc := document(t, p.err.String()); doc["schema"] != runSchema || doc["exit_code"] != float64(code) {
			t.Errorf("got %v, want the exit code %d", doc, code)
		}
	}
	wantContains(t, start(t, store, "history", "--json", "job").want(0).out.String(), ":259", ":3221225477", ":4294967295")
	start(t, store, "run", "job", "--", createFile(t, filepath.Join(t.TempDir(), "job.bat"), "@exit /b 300\r\n")).want(300)
}

func TestLossStopsAGrandchild(t *testing.T) {
	t.Parallel()
	eachNotifier(t, func(t *testing.T, store string) {
		p := start(t, store, under("run --grace 100ms job", role("parent", role("stubborn")...)...)...) // files report a loss at the next renewal
		exited := awaiting(p)
		start(t, store, "break", "--yes", "--reason", "test", "job").want(0)
		if p.want(codeLost); !exited() {
			t.Error("the grandchild outlived redlatch")
		}
	})
}

func TestKillingRedlatchStopsAGrandchild(t *testing.T) {
	t.Parallel()
	eachNotifier(t, func(t *testing.T, store string) {
		p := start(t, store, under("run --ttl "+longTTL+" job", role("parent", role("stubborn")...)...)...)
		exited := awaiting(p)
		if err := p.cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		servertest.Eventually(t, waitTimeout, "the grandchild's exit", exited)
		if strings.HasPrefix(store, "file:") { // the lifeline ends with the job
			wantOutput(start(t, store, "run", "-w", "forever", "job", "--", "echo", "next"), "next")
		}
	})
}

// A second handle to the job delays its end, so that the test can observe the time until then. The
// command has exited, and its child has not inherited the lifeline.
func TestFileLockOfAKilledRedlatchLastsUntilTheJobEnds(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	p := start(t, store, under("run --ttl "+longTTL+" job", role("leave", role("stubborn")...)...)...)
	exited := awaiting(p)
	p.waitFor(&p.err, "waiting for its background processes")
	h, err := windows.OpenProcess(windows.PROCESS_DUP_HANDLE|windows.SYNCHRONIZE, false, uint32(p.cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = windows.CloseHandle(h) }()
	job := duplicateJob(t, h)
	endJob := sync.OnceFunc(func() { _ = windows.CloseHandle(job) })
	defer endJob()
	if err := p.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	if _, err := windows.WaitForSingleObject(h, windows.INFINITE); err != nil {
		t.Fatal(err)
	}
	start(t, store, "run", "job", "--", "echo").want(codeHeld)
	endJob()
	wantOutput(start(t, store, "run", "-w", "forever", "job", "--", "echo", "next"), "next")
	servertest.Eventually(t, waitTimeout, "the grandchild's exit", exited)
}

// duplicateJob returns a duplicate of the only job handle that a process has.
func duplicateJob(t *testing.T, owner windows.Handle) windows.Handle {
	t.Helper()
	info := new([48]byte)  // JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
	var pin runtime.Pinner // the address is passed as an integer
	pin.Pin(info)
	defer pin.Unpin()
	for h := windows.Handle(4); h < 1<<16; h += 4 {
		var job windows.Handle
		if windows.DuplicateHandle(owner, h, windows.CurrentProcess(), &job, 0, false, windows.DUPLICATE_SAME_ACCESS) != nil {
			continue
		}
		if windows.QueryInformationJobObject(job, windows.JobObjectBasicAccountingInformation, uintptr(unsafe.Pointer(info)), uint32(len(info)), nil) == nil {
			return job
		}
		_ = windows.CloseHandle(job)
	}
	t.Fatal("the process has no job handle")
	return 0
}

func TestDescendantsCannotBreakAway(t *testing.T) {
	t.Parallel()
	start(t, redisURL(t), under("run job", role("escape", role("print")...)...)...).want(0)
}

func TestBackgroundProcessesAreStopped(t *testing.T) {
	t.Parallel()
	p := start(t, redisURL(t), under("run --wait-background=false --grace 100ms job", role("leave", role("stubborn")...)...)...).want(0)
	wantContains(t, p.err.String(), "left processes", "--wait-background")
}

func TestWaitBackgroundKeepsTheLockUntilTheJobIsEmpty(t *testing.T) {
	t.Parallel()
	store, end := redisURL(t), filepath.Join(t.TempDir(), "end")
	p := start(t, store, under("run --ttl "+longTTL+" job", role("leave", role("await", end)...)...)...)
	p.waitFor(&p.err, "waiting for its background processes")
	start(t, store, "run", "job", "--", "echo").want(codeHeld)
	createFile(t, end, "")
	p.want(0)
}

func TestMaxRuntimeKillsTheCommand(t *testing.T) {
	t.Parallel()
	start(t, redisURL(t), under("run --no-guard --max-runtime 100ms --grace 100ms job", role("stubborn")...)...).want(codeMaxRuntime)
}

func TestLossStopsANestedRunWithoutAConsole(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	inner := append([]string{binary}, under("run --reentrant job", role("stubborn")...)...)
	p := startWithFlags(t, windows.DETACHED_PROCESS, store, under("run --grace 100ms --ttl "+longTTL+" job", inner...)...)
	exited := awaiting(p)
	start(t, store, "break", "--yes", "--reason", "test", "job").want(0)
	if p.want(codeLost); !exited() {
		t.Error("the inner command outlived redlatch")
	}
}

func TestCommandReceivesCtrlC(t *testing.T) {
	t.Parallel()
	p := startWithFlags(t, windows.CREATE_NO_WINDOW, redisURL(t), under("run job", role("listen", "type")...)...)
	wantContains(t, p.want(0).out.String(), "received Ctrl-C")
}

func TestOutputIsKeptAndHeldBack(t *testing.T) {
	t.Parallel()
	store, temp := redisURL(t), t.TempDir()
	env := environ(urlVariable+"="+store, "TMP="+temp)
	wantOutput(startEnv(t, env, under("run --chronic job", role("exit", "0")...)...), "")
	for _, flag := range []string{"--chronic", "--keep-output"} {
		p := startEnv(t, env, under("run "+flag+" job", role("exit", "3")...)...).want(3)
		wantContains(t, p.out.String(), "to stdout")
		wantContains(t, p.err.String(), "to stderr")
	}
	wantContains(t, start(t, store, "history", "--json", "job").want(0).out.String(), "to stdout", "to stderr")
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("temporary files: %v, %v", left, err)
	}
}

func TestVariableNamesIgnoreCase(t *testing.T) {
	t.Parallel()
	env := environ("Store_Url="+redisURL(t), "redlatch_lock=stale", "redlatch_expect=1h")
	got := strings.ToUpper(startEnv(t, env, under("--store env:STORE_URL run job", role("env")...)...).want(0).out.String())
	if !strings.Contains(got, "REDLATCH_LOCK=JOB") || strings.Contains(got, "=STALE") || strings.Contains(got, "REDLATCH_EXPECT") {
		t.Errorf("got %q", regexp.MustCompile(`REDLATCH_(LOCK|EXPECT).*`).FindAllString(got, -1))
	}
}

// The name must not change, or different releases would not exclude each other.
func TestFlockNameKeepsItsCase(t *testing.T) {
	t.Parallel()
	wantOutput(start(t, redisURL(t), "flock", `C:\Nowhere\Job.lock`, "-c", "echo %REDLATCH_LOCK%"), "flock/C:/Nowhere/Job.lock")
}

func TestOnceRunsOnlyOnce(t *testing.T) {
	t.Parallel()
	eachNotifier(t, func(t *testing.T, store string) {
		wantOutput(start(t, store, under("once --every 1h job", "echo", "ran")...), "ran")
		wantOutput(start(t, store, under("once --every 1h job", "echo", "ran")...), "")
	})
}

func TestLeaderRunsHooksAndCommand(t *testing.T) {
	t.Parallel()
	p := start(t, redisURL(t), "elect", "--on-elected", `echo "a b"`, "--on-lost", "echo after", "job", "--", "echo", "leading")
	wantOutput(p, "\"a b\"\r\nleading\r\nafter")
}

func TestLockIsReleasedWhenItsProcessExits(t *testing.T) {
	t.Parallel()
	eachNotifier(t, func(t *testing.T, store string) {
		end := filepath.Join(t.TempDir(), "end")
		args := role("await", end)
		owner := &proc{t: t, cmd: exec.Command(args[0], args[1:]...), ended: make(chan struct{})}
		owner.run()
		pid := strconv.Itoa(owner.cmd.Process.Pid)
		start(t, store, "acquire", "--ttl", longTTL, "--for-pid", pid, "job").want(0)
		start(t, store, "run", "job", "--", "echo").want(codeHeld)
		createFile(t, end, "")
		wantOutput(start(t, store, "run", "-w", "forever", "job", "--", "echo", "next"), "next")
	})
}
