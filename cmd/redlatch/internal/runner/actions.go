package runner

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
)

// lostAction is the value of --on-lost.
type lostAction struct {
	warn bool      // keep the command running
	kill bool      // kill it immediately
	sig  os.Signal // send this signal, then kill after the grace period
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
			return fmt.Errorf("invalid action %q: use %s", s, lostActions)
		}
		*l = lostAction{sig: sig}
	}
	return nil
}

// stopSignal returns the signal that the guard sends first, or 0 to kill immediately. Even with
// warn, the command must stop if redlatch dies.
func (l *lostAction) stopSignal() syscall.Signal {
	switch sig, ok := l.sig.(syscall.Signal); {
	case ok:
		return sig
	case l.warn:
		return syscall.SIGTERM
	}
	return 0
}

// UnavailableAction is the value of --on-unavailable.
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
