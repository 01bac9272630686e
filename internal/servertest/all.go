//go:build unix

package servertest

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
)

// ForAll runs the tests of a package beside what start has started, which lives until the last one has ended. It is for servers that take
// longer to start than most tests do.
func ForAll(m *testing.M, start func(t testing.TB)) (code int) {
	t, end := Alone()
	defer end()
	start(t)
	return m.Run()
}

// Alone is for a server that belongs to no test, as in a command. end ends what was started with t; a failure ends the program.
func Alone() (t testing.TB, end func()) {
	a := &all{}
	return a, a.end
}

// all is what such a server belongs to in place of one test.
type all struct {
	testing.TB

	ends []func()
}

func (*all) Helper()                  {}
func (*all) Context() context.Context { return context.Background() }
func (*all) Failed() bool             { return false }
func (a *all) Cleanup(end func())     { a.ends = append(a.ends, end) }
func (a *all) Fatal(args ...any)      { a.Fatalf("%s", fmt.Sprint(args...)) }

func (a *all) TempDir() string {
	dir, err := os.MkdirTemp("", "redlatch")
	if err != nil {
		a.Fatal(err)
	}
	a.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func (a *all) Fatalf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, format+"\n", args...)
	a.end()
	os.Exit(2) // commands reserve 1 for violations
}

func (a *all) end() {
	for _, end := range slices.Backward(a.ends) {
		end()
	}
}
