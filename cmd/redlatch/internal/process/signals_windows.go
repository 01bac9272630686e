package process

import (
	"os"
	"os/signal"
	"sync"
	"syscall"

	"golang.org/x/sys/windows"
)

// Console events are reported as signals: Ctrl-C as SIGINT, Ctrl-Break as SIGQUIT, and closing the
// console, logging off and shutting down as SIGTERM.
var signalNames = map[os.Signal]string{syscall.SIGINT: "Ctrl-C", syscall.SIGQUIT: "Ctrl-Break", syscall.SIGTERM: "SIGTERM"}

var forwarded = []os.Signal{syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM}

var FatalSignals, ResignSignals = forwarded, forwarded

const OpenNonblocking = 0

var setConsoleCtrlHandler = windows.NewLazySystemDLL("kernel32.dll").NewProc("SetConsoleCtrlHandler")

var breakListeners sync.Map // the keys are the channels passed to Notify

// handleBreak takes over Ctrl-Break, which package signal does not distinguish from Ctrl-C.
var handleBreak = sync.OnceFunc(func() {
	_, _, _ = setConsoleCtrlHandler.Call(syscall.NewCallback(func(event uint32) uintptr {
		if event != windows.CTRL_BREAK_EVENT {
			return 0
		}
		for signals := range breakListeners.Range {
			select {
			case signals.(chan<- os.Signal) <- syscall.SIGQUIT:
			default:
			}
		}
		return 1
	}), 1)
})

// Notify relays console events to signals.
func Notify(signals chan<- os.Signal) {
	signal.Notify(signals, forwarded...)
	breakListeners.Store(signals, nil)
	handleBreak()
}

// CtrlCEnabled reports whether this process receives Ctrl-C. One that "start /b" started does not.
func CtrlCEnabled() bool { return windows.RtlGetCurrentPeb().ProcessParameters.ConsoleFlags&1 == 0 }

// EnableCtrlC makes this process and its future children receive Ctrl-C.
func EnableCtrlC() { _, _, _ = setConsoleCtrlHandler.Call(0, 0) }

func NotifyStop(chan<- os.Signal) {}
func ResetStop()                  {}

func IsStop(os.Signal) bool                { return false }
func IsContinue(os.Signal) bool            { return false }
func IsJobControlStop(syscall.Signal) bool { return false }

func ParseSignal(string) (os.Signal, bool) { return nil, false }

func SignalNumber(sig os.Signal) int {
	n, _ := sig.(syscall.Signal)
	return int(n)
}

func SignalName(sig os.Signal) string { return signalNames[sig] }
