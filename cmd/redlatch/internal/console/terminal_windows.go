package console

import (
	"os"

	"golang.org/x/sys/windows"
)

// isANSITerminal does not change the console's mode, because the change would outlast the process.
func isANSITerminal(f *os.File) bool {
	var mode uint32
	err := windows.GetConsoleMode(windows.Handle(f.Fd()), &mode)
	return err == nil && mode&windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING != 0
}
