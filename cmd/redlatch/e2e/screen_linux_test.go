package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/cli"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/config"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

const (
	chineseName = "对账/每日报表"
	longName    = "tenants/0f8fad5b-d9cb-469f-a165-70867728950e/exports/monthly-invoices"
	untidyNote  = "发布新版本之前请不要解除这个锁因为数据库迁移还没有完成 🚀 \x1b[2J\a and a long explanation, which no narrow terminal has room for"
)

var colorCode = regexp.MustCompile(`\x1b\[\d+m`)

// A window is a pseudoterminal that records what it receives.
type window struct {
	t       *testing.T
	program *os.File
	printed output
}

func newWindow(t *testing.T, columns int) *window {
	t.Helper()
	person, program := terminal(t)
	w := &window{t: t, program: program}
	w.resize(columns)
	go func() { _, _ = io.Copy(&w.printed, person) }() // returns when the terminal closes
	return w
}

func (w *window) resize(columns int) {
	w.t.Helper()
	if err := unix.IoctlSetWinsize(int(w.program.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: uint16(columns)}); err != nil {
		w.t.Fatal(err)
	}
}

// text returns everything that has been written to the terminal.
func (w *window) text() string {
	w.t.Helper()
	const endMark = "<end>"
	typeText(w.t, w.program, endMark)
	waitForOutput(w.t, &w.printed, endMark)
	return strings.ReplaceAll(strings.TrimSuffix(w.printed.String(), endMark), "\r\n", "\n")
}

// start starts redlatch with the terminal as its standard error.
func (w *window) start(stdout io.Writer, env []string, args ...string) *exec.Cmd {
	w.t.Helper()
	cmd := exec.Command(binary, args...)
	cmd.Env = environ(env...)
	cmd.Stdout = stdout
	cmd.Stderr = w.program
	if err := cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	})
	return cmd
}

// executeTo runs a command line in this process.
func executeTo(stdout, stderr io.Writer, store string, args ...string) {
	a := cli.NewApp(stdout, stderr)
	a.Settings = &config.Settings{Values: map[string]config.Setting{config.KeyStore: {Values: []string{store}, Origin: urlVariable}}}
	cli.Execute(a, args)
}

// shownAt returns what a command prints to a terminal, without colors and progress lines.
func shownAt(t *testing.T, columns int, store string, args ...string) string {
	t.Helper()
	w := newWindow(t, columns)
	executeTo(w.program, w.program, store, args...)
	text := w.text()
	if _, afterErase, ok := strings.CutLast(text, "\r\x1b[K"); ok {
		text = afterErase
	}
	return colorCode.ReplaceAllString(text, "")
}

// wantFit fails if text has a control character, or a wide line that has none of the exceptions.
func wantFit(t *testing.T, text string, columns int, exceptions ...string) {
	t.Helper()
	if strings.ContainsAny(text, "\x1b\a\r\t") {
		t.Errorf("a control character reached the terminal: %q", text)
	}
	for line := range strings.SplitSeq(text, "\n") {
		isException := slices.ContainsFunc(exceptions, func(whole string) bool { return strings.Contains(line, whole) })
		if view.Width(line) > columns && !isException {
			t.Errorf("%q is wider than %d columns, in\n%s", line, columns, text)
		}
	}
}

func TestListsFitTheTerminal(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	for _, name := range []string{chineseName, longName} {
		start(t, store, "run", "--history", name, "--", "sh", "-c", "exit 3").want(3)
		start(t, store, "acquire", "--ttl", longTTL, "--owner", "deploy@web-1.eu-central-1.example.com", "--note", untidyNote, name).want(0)
		start(t, store, "pause", "--for", "1h", "--reason", untidyNote, name).want(0)
	}
	for _, columns := range []int{60, 80, 160} {
		for _, tt := range []struct{ args, want []string }{
			{args: []string{"ls"}, want: []string{chineseName, longName, "held,paused", "TTL LEFT"}},
			{args: []string{"ls", "-o", "wide"}, want: []string{chineseName, longName, "FENCE", "deploy@web-1.eu-central-1.example.com"}},
			{args: []string{"history"}, want: []string{chineseName, longName, "Exit code 3"}},
			{args: []string{"history", chineseName}, want: []string{chineseName, "failed (exit 3)", `\x1b[2J\a`}},
			{args: []string{"audit"}, want: []string{chineseName, longName, "🚀", `\x1b[2J\a`}},
		} {
			t.Run(fmt.Sprint(tt.args, columns), func(t *testing.T) {
				text := shownAt(t, columns, store, tt.args...)
				wantFit(t, text, columns, longName)
				wantContains(t, text, tt.want...)
			})
		}
	}
	t.Run("a terminal without a size has 80 columns", func(t *testing.T) {
		if got, want := shownAt(t, 0, store, "audit"), shownAt(t, 80, store, "audit"); got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
	})
	t.Run("a pipe is unaffected by the terminal of standard error", func(t *testing.T) {
		var piped strings.Builder
		executeTo(&piped, newWindow(t, 60).program, store, "audit")
		if want := start(t, store, "audit").want(0).out.String(); piped.String() != want {
			t.Errorf("got\n%swant\n%s", &piped, want)
		}
	})
	t.Run("a pipe is unaffected by the terminal of standard output", func(t *testing.T) {
		var piped strings.Builder
		executeTo(newWindow(t, 40).program, &piped, store, "ls")
		if strings.Count(piped.String(), "\n") != 1 {
			t.Errorf("the summary is not one line: %q", &piped)
		}
	})
}

func TestListOnATerminalFoldsCompletedJobs(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "acquire", "--ttl", longTTL, "orders").want(0)
	for _, name := range []string{"webhooks/1", "webhooks/2"} {
		start(t, store, "once", "--every", "1h", name, "true").want(0)
	}
	folded := shownAt(t, 160, store, "ls")
	wantContains(t, folded, "orders", "not listed: 2 records")
	if strings.Contains(folded, "webhooks/") {
		t.Errorf("a completed job has a row: %s", folded)
	}
	wantContains(t, shownAt(t, 160, store, "ls", "webhooks/"), "webhooks/1")
	wantContains(t, shownAt(t, 160, store, "ls", "--state", "sealed"), "webhooks/1")
	wantContains(t, start(t, store, "ls").want(0).out.String(), "webhooks/1")
}

func TestSummaryDividesNoChineseName(t *testing.T) {
	t.Parallel()
	wantContains(t, shownAt(t, 32, redisURL(t), "audit", chineseName), chineseName)
}

func TestDoctorFitsTheTerminal(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	const command = "CONFIG SET appendonly yes"
	for _, columns := range []int{60, 80, 160} {
		text := shownAt(t, columns, store, "doctor", "--watch", "1ms")
		wantFit(t, text, columns)
		wantContains(t, text, command)
		if _, problems, found := strings.Cut(text, "\n\nwarn "); !found || strings.Contains(problems, "\nok ") {
			t.Errorf("the warnings do not follow the checks that passed:\n%s", text)
		}
	}
}

func TestColorMarksStates(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "acquire", "--ttl", longTTL, "--note", "failed", "ok").want(0)
	for variable, want := range map[string][]string{
		"TERM=xterm": {"\x1b[36mheld\x1b[0m"},
		"NO_COLOR=":  {"\x1b[36mheld\x1b[0m"},
		"NO_COLOR=1": nil,
		"TERM=dumb":  nil,
	} {
		w := newWindow(t, 160)
		if err := w.start(w.program, []string{urlVariable + "=" + store, variable}, "ls").Wait(); err != nil {
			t.Fatal(err)
		}
		text := w.text()
		wantContains(t, text, "held")
		if colored := regexp.MustCompile(`\x1b\[\d+m.*?\x1b\[0m`).FindAllString(text, -1); !slices.Equal(colored, want) {
			t.Errorf("%s: colored %q, want %q", variable, colored, want)
		}
	}
}

var progressLine = regexp.MustCompile(`\x1b\[\?7l\r\x1b\[K(.*?)\x1b\[\?7h`)

// waitForProgress waits for a progress line that fits in columns, and returns it.
func (w *window) waitForProgress(columns int) (line string) {
	w.t.Helper()
	servertest.Eventually(w.t, waitTimeout, fmt.Sprintf("a progress line within %d columns", columns), func() bool {
		for _, match := range progressLine.FindAllStringSubmatch(w.printed.String(), -1) {
			line = match[1]
			if view.Width(line) < columns {
				return true
			}
		}
		return false
	})
	return line
}

func TestProgressFitsTheTerminal(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	env := []string{urlVariable + "=" + store}
	for _, name := range []string{"对账", longName} {
		start(t, store, "acquire", "--ttl", longTTL, "--note", untidyNote, name).want(0)
	}
	t.Run("at every size", func(t *testing.T) {
		t.Parallel()
		w := newWindow(t, 160)
		w.start(nil, env, "run", "-w", "1h", "对账", "--", "true")
		for _, columns := range []int{160, 80, 60} {
			w.resize(columns)
			line := w.waitForProgress(columns)
			wantFit(t, line, columns)
			wantContains(t, line, "waiting for 对账 (", "held by", "..., up to 1h")
		}
		if strings.Contains(w.printed.String(), "\n") {
			t.Errorf("the terminal scrolled: %q", w.printed.String())
		}
	})
	t.Run("a long name is printed once", func(t *testing.T) {
		t.Parallel()
		w := newWindow(t, 60)
		w.start(nil, env, "run", "-w", "1h", longName, "--", "true")
		servertest.Eventually(t, waitTimeout, "a redraw", func() bool { return len(progressLine.FindAllString(w.printed.String(), -1)) > 1 })
		wantContains(t, w.waitForProgress(60), "held by", "up to 1h")
		if n := strings.Count(w.printed.String(), longName); n != 1 {
			t.Errorf("the name was printed %d times: %q", n, w.printed.String())
		}
	})
	t.Run("a suggested command is printed whole", func(t *testing.T) {
		t.Parallel()
		start(t, store, "hold", "--for", "1h", "--owner", "me", "deploy").want(0)
		w := newWindow(t, 80)
		w.start(nil, env, "run", "-w", "1h", "--owner", "me", "deploy", "--", "true")
		w.waitForProgress(80)
		wantContains(t, w.printed.String(), suggestion(store, "hold", "deploy", "--end")+" ends it\r\n")
	})
}
