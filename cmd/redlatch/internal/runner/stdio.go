package runner

import (
	"context"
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

	keep      bool
	tee       *tee.Tee // nil unless the output is kept or held back
	succeeded bool
}

// redirectStdio implements --stdin and --chronic, and --keep-output if keep is set.
func (r *job) redirectStdio(keep bool) (o *output, err error) {
	if r.o.stdin.null {
		r.command.In, err = os.Open(os.DevNull)
		if err != nil {
			return nil, exit.Internalf("%v; nothing was run", err)
		}
	}
	o = &output{job: r, keep: keep}
	if r.o.chronic {
		o.tee, err = tee.New(&r.command, jobstate.MaxOutput, true)
		if err == nil {
			return o, nil
		}
		r.warnOutputShown(err)
	}
	if keep {
		o.tee, err = tee.New(&r.command, jobstate.MaxOutput, false)
		if err != nil {
			r.Warnf("--keep-output: %v; the output will not be recorded", err)
		}
	}
	return o, nil
}

// warnOutputShown reports why --chronic has no effect.
func (r *job) warnOutputShown(cause error) {
	r.Warnf("--chronic: cannot hold back the command's output, so it is shown: %v; set %s to another directory", cause, tee.TempVariable)
}

// tail waits briefly for the output of a command that has exited, and returns its end if that is kept.
func (o *output) tail() string {
	if o.tee == nil {
		return ""
	}
	select {
	case <-o.tee.Flush():
	case <-time.After(flushTimeout):
	}
	if !o.keep {
		return ""
	}
	return o.tee.Tail()
}

// lost returns an error if the output could not be passed on. The command wrote to a pipe, so it did
// not notice. Call it after tail. With --chronic, the output of a success is not wanted.
func (o *output) lost() error {
	if o.tee == nil || o.tee.Err() == nil || o.o.chronic {
		return nil
	}
	return exit.Internalf("the command exited with 0, but some of its output was lost: %v", o.tee.Err())
}

// finish passes on the rest of the output, or with --chronic all of it unless the run succeeded. err
// is why the command was stopped or did not start.
func (o *output) finish(err error) {
	if o.tee == nil {
		return
	}
	defer o.tee.Close()
	if err == nil { // a command that was stopped must not wait for its reader
		ctx, stop := o.cancelOnSignal(context.Background())
		select {
		case <-o.tee.Flush():
		case <-ctx.Done():
		}
		_ = stop() // the command's exit code stands
	}
	if full := o.tee.Overflow(); full != nil {
		o.warnOutputShown(full)
	}
	if err == nil && o.succeeded {
		return
	}
	if err := o.tee.Show(); err != nil {
		o.Warnf("--chronic: cannot show the command's output: %v", err)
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
	text = text[:limit-len("...")]
	for !utf8.ValidString(text) {
		text = text[:len(text)-1]
	}
	return text + "..."
}
