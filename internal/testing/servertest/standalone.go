//go:build unix

package servertest

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// ForAll calls start, runs the package's tests, and then stops the servers. Use it to share servers
// that are slow to start.
func ForAll(m *testing.M, start func(t testing.TB)) (code int) {
	t, end := Alone()
	defer end()
	start(t)
	return m.Run()
}

// Alone returns a testing.TB for starting servers outside a test. end stops them. A failure exits
// the program.
func Alone() (t testing.TB, end func()) {
	a := &standaloneTB{}
	return a, a.end
}

// standaloneTB implements the part of testing.TB that servers use.
type standaloneTB struct {
	testing.TB

	cleanups []func()
}

func (*standaloneTB) Helper()                  {}
func (*standaloneTB) Context() context.Context { return context.Background() }
func (*standaloneTB) Failed() bool             { return false }
func (a *standaloneTB) Cleanup(end func())     { a.cleanups = append(a.cleanups, end) }
func (a *standaloneTB) Fatal(args ...any)      { a.Fatalf("%s", fmt.Sprint(args...)) }

func (a *standaloneTB) TempDir() string {
	dir, err := os.MkdirTemp("", "redlatch")
	if err != nil {
		a.Fatal(err)
	}
	a.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func (a *standaloneTB) Fatalf(format string, args ...any) {
	a.end()
	exit(fmt.Errorf(format, args...))
}

func (a *standaloneTB) end() {
	for _, end := range slices.Backward(a.cleanups) {
		end()
	}
}

// exit reports the failure of a server outside a test in one line, and ends the program. The
// servers end with it.
func exit(err error) {
	lines := strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' })
	fmt.Fprintln(os.Stderr, "a test server failed:", strings.Join(lines, "; "))
	os.Exit(2) // commands reserve 1 for violations
}
