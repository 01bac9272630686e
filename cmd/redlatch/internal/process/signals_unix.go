//go:build unix

package process

import (
	"os"
	"os/signal"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// forwarded are the signals that go on to the command's group.
var forwarded = []os.Signal{
	syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT,
	syscall.SIGUSR1, syscall.SIGUSR2,
	// What a program gets for a fault of its own, and from others who want it to dump core.
	syscall.SIGABRT, syscall.SIGILL, syscall.SIGTRAP, syscall.SIGBUS, syscall.SIGFPE, syscall.SIGSEGV, syscall.SIGSYS,
	syscall.SIGWINCH, syscall.SIGCONT,
}

// OpenNonblocking is for opening what may have no reader.
const OpenNonblocking = syscall.O_NONBLOCK

// FatalSignals are those that end redlatch while it waits for the lock.
var FatalSignals = forwarded[:13]

// ResignSignals are those that end a candidate. Others are for the command of a leader, and others'
// commands must not mind them.
var ResignSignals = forwarded[:4]

// Notify begins to receive them, except what whoever started us wants ignored (nohup):
// to ask for it would undo that, for the command too.
//
// SIGPIPE is caught so that a message that nobody reads any more does not end us and
// leave the command alone.
func Notify(signals chan<- os.Signal) {
	for _, sig := range forwarded {
		if !signal.Ignored(sig) {
			signal.Notify(signals, sig)
		}
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}

// NotifyStop receives the terminal's stop too. It waits until there is a command:
// before, stopping is harmless.
func NotifyStop(signals chan<- os.Signal) { signal.Notify(signals, syscall.SIGTSTP) }

// ResetStop leaves it to the system again, when there is no command any more.
func ResetStop() { signal.Reset(syscall.SIGTSTP) }

func IsStop(sig os.Signal) bool     { return sig == syscall.SIGTSTP }
func IsContinue(sig os.Signal) bool { return sig == syscall.SIGCONT }

// IsJobControlStop reports whether a command that was stopped by sig was meant to be suspended
// at the terminal. SIGSTOP is somebody's who means that process.
func IsJobControlStop(sig syscall.Signal) bool {
	return sig == syscall.SIGTSTP || sig == syscall.SIGTTIN || sig == syscall.SIGTTOU
}

func ParseSignal(word string) (os.Signal, bool) {
	if !strings.HasPrefix(word, "SIG") {
		word = "SIG" + word
	}
	sig := unix.SignalNum(word)
	return sig, sig != 0 && sig != syscall.SIGSTOP
}

func SignalNumber(sig os.Signal) int {
	n, _ := sig.(syscall.Signal)
	return int(n)
}

func SignalName(sig os.Signal) string {
	n, _ := sig.(syscall.Signal)
	return unix.SignalName(n)
}
