package console

import (
	"cmp"
	"io"
	"os"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

// defaultWidth is assumed for a terminal that reports no size, such as a serial console.
const defaultWidth = 80

// Screen describes standard output.
func (c *Console) Screen() view.Screen { return screenOf(c.Stdout.w) }

// screenOf measures w on every call, because a terminal can be resized.
func screenOf(w io.Writer) view.Screen {
	f, isFile := w.(*os.File)
	if !isFile || !IsTerminal(f) {
		return view.Screen{}
	}
	return view.Screen{
		Terminal: true,
		Width:    cmp.Or(terminalWidth(f), defaultWidth),
		Color:    acceptsEscapes(f) && os.Getenv("NO_COLOR") == "",
	}
}

// acceptsEscapes reports whether w is a terminal that interprets escape sequences.
func acceptsEscapes(w io.Writer) bool {
	f, isFile := w.(*os.File)
	return isFile && isANSITerminal(f) && os.Getenv("TERM") != "dumb"
}
