//go:build unix

package process

import (
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// forwarded lists the signals that are forwarded to the command's process group.
var forwarded = slices.Concat(FatalSignals, []os.Signal{syscall.SIGWINCH, syscall.SIGCONT})

// OpenNonblocking is the flag for opening a FIFO that may have no reader.
const OpenNonblocking = syscall.O_NONBLOCK

// FatalSignals terminate redlatch while it waits for a lock.
var FatalSignals = slices.Concat(ResignSignals, []os.Signal{
	syscall.SIGUSR1, syscall.SIGUSR2,
	// These usually indicate a fault, but can also be sent to request a core dump.
	syscall.SIGABRT, syscall.SIGILL, syscall.SIGTRAP, syscall.SIGBUS, syscall.SIGFPE, syscall.SIGSEGV, syscall.SIGSYS,
})

// ResignSignals terminate an election candidate. A leader forwards other signals to its command,
// and a waiting candidate ignores them.
var ResignSignals = []os.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT}

// Notify relays the forwarded signals to signals. It skips those that the parent ignored, as nohup
// does, because handling them would also re-enable them for the command.
//
// SIGPIPE is caught so that writing to a closed pipe does not leave the command unsupervised.
func Notify(signals chan<- os.Signal) {
	for _, sig := range forwarded {
		if !signal.Ignored(sig) {
			signal.Notify(signals, sig)
		}
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}

// NotifyStop also relays SIGTSTP. It is needed only while a command is running.
func NotifyStop(signals chan<- os.Signal) { signal.Notify(signals, syscall.SIGTSTP) }

// ResetStop restores the default handling of SIGTSTP.
func ResetStop() { signal.Reset(syscall.SIGTSTP) }

// IsStop reports whether sig is SIGTSTP.
func IsStop(sig os.Signal) bool { return sig == syscall.SIGTSTP }

// IsContinue reports whether sig is SIGCONT.
func IsContinue(sig os.Signal) bool { return sig == syscall.SIGCONT }

// IsJobControlStop reports whether sig is a terminal's request to suspend the whole job. SIGSTOP is
// not, because it targets one process.
func IsJobControlStop(sig syscall.Signal) bool {
	return sig == syscall.SIGTSTP || sig == syscall.SIGTTIN || sig == syscall.SIGTTOU
}

// ParseSignal looks up a signal name, with or without the SIG prefix. It rejects SIGSTOP.
func ParseSignal(word string) (os.Signal, bool) {
	if !strings.HasPrefix(word, "SIG") {
		word = "SIG" + word
	}
	sig := unix.SignalNum(word)
	return sig, sig != 0 && sig != syscall.SIGSTOP
}

// SignalNumber returns the number of sig.
func SignalNumber(sig os.Signal) int {
	n, _ := sig.(syscall.Signal)
	return int(n)
}

// SignalName returns a name such as SIGTERM.
func SignalName(sig os.Signal) string {
	n, _ := sig.(syscall.Signal)
	return unix.SignalName(n)
}
