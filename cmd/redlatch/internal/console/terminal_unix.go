//go:build unix

package console

import "os"

func isANSITerminal(f *os.File) bool { return IsTerminal(f) }
