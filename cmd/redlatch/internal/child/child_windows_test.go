package child

import (
	"fmt"
	"io"
	"os"
	"testing"
)

const keepVariable = "TEST_KEEP_HANDLE"

// TestMain can act as a command that copies its input to an inherited handle.
func TestMain(m *testing.M) {
	RunLauncher()
	var handle uintptr
	if _, err := fmt.Sscan(os.Getenv(keepVariable), &handle); err == nil {
		_, _ = io.Copy(os.NewFile(handle, "keep"), os.Stdin)
		return
	}
	os.Exit(m.Run())
}

func TestCommandInheritsItsInputAndTheKeptFile(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	in, input := pipe(t)
	kept, keep := pipe(t)
	env := append(os.Environ(), fmt.Sprint(keepVariable, "=", keep.Fd()))
	c, err := Start(Command{Path: self, Args: []string{self}, Env: env, In: in, Guard: &Orders{Keep: keep}})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = input.WriteString("text")
	_, _ = input.Close(), keep.Close()
	<-c.Exited()
	c.Close()
	if got, err := io.ReadAll(kept); string(got) != "text" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	return r, w
}
