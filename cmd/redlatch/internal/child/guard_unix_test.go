//go:build unix

package child

import (
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// The guard resumes after its deadline has passed, with an extension waiting to be read.
func TestResumedGuardReadsPendingExtension(t *testing.T) {
	command := exec.Command("sleep", "1000")
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = command.Process.Kill(); _ = command.Wait() }()
	for range 20 {
		redlatch, inherited, err := pair()
		if err != nil {
			t.Fatal(err)
		}
		if err := syscall.SetNonblock(int(inherited.Fd()), true); err != nil {
			t.Fatal(err)
		}
		g := &guard{
			link: link{inherited}, killAt: never, family: family{group: command.Process.Pid},
			orders: orders{until: clock() - 1, grace: time.Minute, signal: syscall.SIGCONT},
		}
		if err := redlatch.send(msgUntil, after(time.Hour)); err != nil {
			t.Fatal(err)
		}
		if err := redlatch.send(msgDone, 0); err != nil {
			t.Fatal(err)
		}
		g.watch()
		_ = inherited.Close()
		_ = redlatch.f.Close()
		if g.terminating {
			t.Fatal("the guard terminated a command whose lock was renewed in time")
		}
	}
}

// Messages to a stopped guard are buffered, and sending fails once the buffer is full.
func TestStoppedGuardDoesNotBlockSender(t *testing.T) {
	redlatch, inherited, err := pair()
	if err != nil {
		t.Fatal(err)
	}
	defer inherited.Close()
	sent := int64(0)
	for redlatch.send(msgUntil, sent) == nil {
		sent++
	}
	if sent < 100 {
		t.Errorf("buffered %d messages, want at least 100", sent)
	}
	guard := link{inherited}
	for i := range sent {
		if w, n, err := guard.receive(); err != nil || w != msgUntil || n != i {
			t.Fatalf("message %d of %d = %c %d, %v", i, sent, w, n, err)
		}
	}
	if _, _, err := guard.receive(); err == nil {
		t.Error("receive succeeded after a dropped message, want an error")
	}
}
