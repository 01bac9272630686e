package console

import (
	"cmp"
	"io"
	"os"

	"golang.org/x/term"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

// defaultWidth is assumed for a terminal that reports no size, such as a serial console.
const defaultWidth = 80

// IsTerminal reports whether f is a terminal.
func IsTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// Screen describes standard output.
func (c *Console) Screen() view.Screen { return screenOf(c.Stdout.w) }

// screenOf measures w on every call, because a terminal can be resized.
func screenOf(w io.Writer) view.Screen {
	f, isFile := w.(*os.File)
	if !isFile || !IsTerminal(f) {
		return view.Screen{}
	}
	width, _, _ := term.GetSize(int(f.Fd())) // an unknown width is 0 or less
	return view.Screen{
		Terminal: true,
		Width:    cmp.Or(max(width, 0), defaultWidth),
		Color:    acceptsEscapes(f) && os.Getenv("NO_COLOR") == "",
	}
}

// acceptsEscapes reports whether w is a terminal that interprets escape sequences.
func acceptsEscapes(w io.Writer) bool {
	f, isFile := w.(*os.File)
	return isFile && isANSITerminal(f) && os.Getenv("TERM") != "dumb"
}
