package runner

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
)

// redirectStdio implements --stdin and --chronic. The returned function prints the captured output
// if the command failed.
func (r *job) redirectStdio() (finish func(failed bool), err error) {
	if r.o.stdin.null {
		if r.command.In, err = os.Open(os.DevNull); err != nil {
			return nil, exit.Internalf("%v; nothing was run", err)
		}
	}
	if !r.o.chronic {
		return func(bool) {}, nil
	}
	out, err := os.CreateTemp("", "redlatch-*")
	if err != nil {
		return nil, exit.Internalf("--chronic: %v; nothing was run", err)
	}
	errs, err := os.CreateTemp("", "redlatch-*")
	if err != nil {
		removeTemp(out)
		return nil, exit.Internalf("--chronic: %v; nothing was run", err)
	}
	r.command.Out, r.command.Err = out, errs
	return func(failed bool) {
		defer removeTemp(out)
		defer removeTemp(errs)
		if !failed {
			return
		}
		if err := errors.Join(replay(os.Stdout, out), replay(os.Stderr, errs)); err != nil {
			r.Warnf("--chronic: cannot show the command's output: %v", err)
		}
		if _, full := errs.Write(make([]byte, 64<<10)); full != nil {
			r.Warnf("--chronic: no space for the command's output, which may be why it failed: %v; set TMPDIR to another directory", full)
		}
	}, nil
}

// exitText describes how the command failed.
func (r *job) exitText() string {
	text := r.name + ": " + lease.Printable(filepath.Base(r.command.Args[0]))
	if r.result.Signal != nil {
		return text + " was terminated by " + *r.result.Signal
	}
	return text + " exited with code " + strconv.Itoa(r.ExitCode)
}

func replay(to io.Writer, from *os.File) error {
	if _, err := from.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(to, from)
	return err
}

func removeTemp(f *os.File) {
	_ = f.Close()
	_ = os.Remove(f.Name())
}

// commandText quotes args for a shell and truncates them to fit in the owner record.
func commandText(args []string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = view.Quote(arg)
	}
	text := strings.Join(words, " ")
	const limit = lease.MaxOwner / 4 // escaping can triple the size
	if len(text) <= limit {
		return text
	}
	text = text[:limit-3]
	for !utf8.ValidString(text) {
		text = text[:len(text)-1]
	}
	return text + "..."
}
