package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/redlatch/redlatch/lease"
)

// standardFiles says what the command has for its standard input, output and error, where
// they are not ours. The function that it returns shows what was kept back, if it failed.
func (r *running) standardFiles() (shown func(failed bool), err error) {
	if r.o.stdin.null {
		if r.command.In, err = os.Open(os.DevNull); err != nil {
			return nil, internal("%v; nothing was run", err)
		}
	}
	if !r.o.chronic {
		return func(bool) {}, nil
	}
	out, err := os.CreateTemp("", "redlatch-*")
	if err != nil {
		return nil, internal("--chronic: %v; nothing was run", err)
	}
	errs, err := os.CreateTemp("", "redlatch-*")
	if err != nil {
		forget(out)
		return nil, internal("--chronic: %v; nothing was run", err)
	}
	r.command.Out, r.command.Err = out, errs
	return func(failed bool) {
		defer forget(out)
		defer forget(errs)
		if !failed {
			return
		}
		if err := errors.Join(replay(os.Stdout, out), replay(os.Stderr, errs)); err != nil {
			r.warn("--chronic: cannot show the command's output: %v", err)
		}
		if _, full := errs.Write(make([]byte, 64<<10)); full != nil {
			r.warn("--chronic: no space for the command's output, which may be why it failed: %v; set TMPDIR to another directory", full)
		}
	}, nil
}

// endedText says how a command has failed.
func (r *running) endedText() string {
	text := r.name + ": " + lease.Printable(filepath.Base(r.command.Args[0]))
	if r.result.Signal != nil {
		return text + " was terminated by " + *r.result.Signal
	}
	return text + " exited with code " + strconv.Itoa(r.code)
}

func replay(to io.Writer, from *os.File) error {
	if _, err := from.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(to, from)
	return err
}

func forget(f *os.File) {
	_ = f.Close()
	_ = os.Remove(f.Name()) // in the directory for such files
}

// shownCommand is the command as it could be typed, cut where the owner's text may not be longer.
func shownCommand(args []string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = quoted(arg)
	}
	text := strings.Join(words, " ")
	const most = lease.MaxOwner / 4 // the text form escapes what is not plain: three bytes for one
	if len(text) <= most {
		return text
	}
	text = text[:most-3]
	for !utf8.ValidString(text) {
		text = text[:len(text)-1]
	}
	return text + "..."
}
