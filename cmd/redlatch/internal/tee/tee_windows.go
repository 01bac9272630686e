package tee

import (
	"errors"
	"io"
	"os"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
)

// New connects cmd's standard output and error to files that are held back until Show. It requires
// hold, because Windows has no way to hand over a pipe that a descendant keeps open.
func New(cmd *child.Command, limit int, hold bool) (*Tee, error) {
	if !hold {
		return nil, errors.New("on Windows it requires --chronic")
	}
	t := &Tee{limit: limit, done: make(chan struct{})}
	for _, to := range []*os.File{os.Stdout, os.Stderr} {
		if _, err := t.newSpool(to); err != nil {
			t.Close()
			return nil, err
		}
	}
	cmd.Out, cmd.Err = t.spools[0].file, t.spools[1].file
	return t, nil
}

// onFlush keeps the end of the files, which the command wrote directly.
func (t *Tee) onFlush() {
	for _, s := range t.spools {
		size, _ := s.file.Seek(0, io.SeekEnd) // 0 after an error
		b := make([]byte, min(size, int64(t.limit)))
		n, _ := s.file.ReadAt(b, size-int64(len(b)))
		t.keep(b[:n])
	}
	close(t.done)
}
