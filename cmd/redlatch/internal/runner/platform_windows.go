package runner

import "github.com/spf13/pflag"

// Parts of messages that depend on the platform.
const (
	lostActions      = "term, kill or warn; Windows has no signals"
	signalMapAdvice  = ": Windows has no signals; handle Ctrl-C and Ctrl-Break in the command"
	backgroundAdvice = "start them outside redlatch"
)

// hasShellFlag reports whether --shell has an effect.
const hasShellFlag = false

// describeFlags adapts the help of run's flags to the platform.
func describeFlags(f *pflag.FlagSet) {
	for name, usage := range map[string]string{
		"on-lost":     "take `ACTION` if the lock is lost: term (default; Ctrl-Break, then kill after --grace), kill, or warn (keep running)",
		"signal-map":  "not supported on Windows",
		"shell":       "ignored: -c always uses cmd.exe",
		"no-guard":    "ignored: Windows has no guard process",
		"result-file": "write the result to `FILE` as one line of JSON",
	} {
		f.Lookup(name).Usage = usage
	}
}
