package runner

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
)

// lostAction is what happens to the command when its lock is lost.
type lostAction struct {
	warn bool      // it goes on
	kill bool      // at once
	sig  os.Signal // asked with that, killed later
}

func (l *lostAction) Type() string { return "ACTION" }

func (l *lostAction) String() string {
	switch {
	case l.warn:
		return "warn"
	case l.kill:
		return "kill"
	}
	return "term"
}

func (l *lostAction) Set(s string) error {
	switch word := strings.ToUpper(s); word {
	case "WARN":
		*l = lostAction{warn: true}
	case "KILL", "SIGKILL":
		*l = lostAction{kill: true}
	case "TERM":
		*l = lostAction{sig: syscall.SIGTERM}
	default:
		sig, ok := process.ParseSignal(word)
		if !ok {
			return fmt.Errorf("invalid action %q: use term, kill, warn or a signal name", s)
		}
		*l = lostAction{sig: sig}
	}
	return nil
}

// stopSignal is the signal that asks the command to end, 0 if it is not asked. One that is let
// run on without its lock is not let run on without us.
func (l *lostAction) stopSignal() syscall.Signal {
	switch sig, ok := l.sig.(syscall.Signal); {
	case ok:
		return sig
	case l.warn:
		return syscall.SIGTERM
	}
	return 0
}

// UnavailableAction is what happens when the store does not answer.
type UnavailableAction string

const (
	UnavailableFail  UnavailableAction = "" // the zero value
	UnavailableWait  UnavailableAction = "wait"
	UnavailableRun   UnavailableAction = "run"
	UnavailableLocal UnavailableAction = "local"
)

func (u *UnavailableAction) Type() string   { return "ACTION" }
func (u *UnavailableAction) String() string { return cmp.Or(string(*u), "fail") }

func (u *UnavailableAction) Set(s string) error {
	switch action := UnavailableAction(s); action {
	case UnavailableWait, UnavailableRun, UnavailableLocal:
		*u = action
	case "fail":
		*u = UnavailableFail
	default:
		return fmt.Errorf("invalid action %q: use fail, wait, local or run", s)
	}
	return nil
}
