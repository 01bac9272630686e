//go:build unix

package runner

import "github.com/spf13/pflag"

// Parts of messages that depend on the platform.
const (
	lostActions      = "term, kill, warn or a signal name"
	signalMapAdvice  = ""
	backgroundAdvice = "setsid to let them outlive it"
)

// hasShellFlag reports whether --shell has an effect.
const hasShellFlag = true

// describeFlags adapts the help of run's flags to the platform.
func describeFlags(*pflag.FlagSet) {}
