package process

import (
	"os"
	"os/signal"
	"syscall"
)

var forwarded = []os.Signal{os.Interrupt, syscall.SIGTERM}

var FatalSignals, ResignSignals = forwarded, forwarded

const OpenNonblocking = 0

func Notify(signals chan<- os.Signal) { signal.Notify(signals, forwarded...) }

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

func SignalName(sig os.Signal) string { return sig.String() }
