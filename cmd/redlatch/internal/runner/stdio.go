package runner

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/tee"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// flushTimeout limits how long a slow reader of the command's output delays the release.
const flushTimeout = 5 * time.Second

// output is the command's standard output and error.
type output struct {
	*job

	keep bool
	tee  *tee.Tee // nil unless the output is kept while it is passed on
}

// redirectStdio implements --stdin and --chronic, and --keep-output if keep is set.
func (r *job) redirectStdio(keep bool) (o *output, err error) {
	if r.o.stdin.null {
		if r.command.In, err = os.Open(os.DevNull); err != nil {
			return nil, exit.Internalf("%v; nothing was run", err)
		}
	}
	o = &output{job: r, keep: keep}
	if !r.o.chronic {
		if keep {
			if o.tee, err = tee.New(&r.command, jobstate.MaxOutput); err != nil {
				r.Warnf("--keep-output: %v; the output will not be recorded", err)
			}
		}
		return o, nil
	}
	if r.command.Out, err = os.CreateTemp("", "redlatch-*"); err != nil {
		return nil, exit.Internalf("--chronic: %v; nothing was run", err)
	}
	if r.command.Err, err = os.CreateTemp("", "redlatch-*"); err != nil {
		removeTemp(r.command.Out)
		return nil, exit.Internalf("--chronic: %v; nothing was run", err)
	}
	return o, nil
}

// tail returns the end of the output of a command that has exited, if that is kept.
func (o *output) tail() string {
	switch {
	case o.tee != nil:
		select {
		case <-o.tee.Flush():
		case <-time.After(flushTimeout):
		}
		return o.tee.Tail()
	case o.keep && o.o.chronic:
		return fileTail(o.command.Out) + fileTail(o.command.Err)
	}
	return ""
}

// lost returns an error if the output could not be passed on. The command wrote to a pipe, so it did
// not notice. Call it after tail.
func (o *output) lost() error {
	if o.tee == nil || o.tee.Err() == nil {
		return nil
	}
	return exit.Internalf("the command exited with 0, but some of its output was lost: %v", o.tee.Err())
}

func fileTail(f *os.File) string {
	size, _ := f.Seek(0, io.SeekEnd) // 0 after an error
	b := make([]byte, min(size, jobstate.MaxOutput))
	n, _ := f.ReadAt(b, size-int64(len(b)))
	return string(b[:n])
}

// finish passes on the rest of the output, or with --chronic all of it if the command failed. err is
// why the command was stopped or did not start.
func (o *output) finish(err error) {
	if o.tee != nil && err == nil { // a command that was stopped must not wait for its reader
		ctx, stop := o.cancelOnSignal(context.Background())
		select {
		case <-o.tee.Flush():
		case <-ctx.Done():
		}
		_ = stop() // the command's exit code stands
	}
	if !o.o.chronic {
		return
	}
	out, errs := o.command.Out, o.command.Err
	defer removeTemp(out)
	defer removeTemp(errs)
	if err == nil && o.ExitCode == 0 {
		return
	}
	if err := errors.Join(replay(os.Stdout, out), replay(os.Stderr, errs)); err != nil {
		o.Warnf("--chronic: cannot show the command's output: %v", err)
	}
	if _, full := errs.Write(make([]byte, 64<<10)); full != nil {
		o.Warnf("--chronic: no space for the command's output, which may be why it failed: %v; set TMPDIR to another directory", full)
	}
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
