package servertest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

func TestSignalWaitsForStop(t *testing.T) {
	busy := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
	if err := busy.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = busy.Wait() }()
	defer func() { _ = busy.Process.Kill() }()
	for range 100 {
		if err := Signal(busy.Process, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		state, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", busy.Process.Pid))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(state, []byte(") T ")) {
			t.Fatalf("the process is not stopped: %s", state)
		}
		if err := Signal(busy.Process, syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
}
