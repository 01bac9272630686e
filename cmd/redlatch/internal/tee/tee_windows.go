package tee

import (
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/windows"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/internal/hangup"
)

// TempVariable names the directory in which output is held back.
const TempVariable = "TMP"

var compareObjectHandles = windows.NewLazySystemDLL("kernelbase.dll").NewProc("CompareObjectHandles")

// New connects cmd's standard output and error to a Tee that keeps limit bytes. If hold is set, the
// output is held back until Show. Otherwise a console stays connected directly. Streams with the same
// destination share a pipe, which preserves their order. Call New before the command starts.
func New(cmd *child.Command, limit int, hold bool) (*Tee, error) {
	t := &Tee{limit: limit, done: make(chan struct{})}
	var relays sync.WaitGroup
	connect := func(to *os.File) (*os.File, error) {
		var sink io.Writer = to
		if hold {
			s, err := t.newSpool(to)
			if err != nil {
				return nil, err
			}
			sink = s
		} else if console.IsTerminal(to) {
			return to, nil
		}
		r, w, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		t.ends = append(t.ends, w)
		relays.Go(func() { t.relay(r, sink) })
		return w, nil
	}
	out, err := connect(os.Stdout)
	errs := out
	if same, _, _ := compareObjectHandles.Call(os.Stdout.Fd(), os.Stderr.Fd()); err == nil && uint32(same) == 0 {
		errs, err = connect(os.Stderr)
	}
	go func() {
		relays.Wait()
		close(t.done)
	}()
	if err != nil {
		t.Close()
		return nil, err
	}
	cmd.Out, cmd.Err = out, errs
	return t, nil
}

// relay copies from a pipe until its end, which no descendant can delay: they end with the command.
func (t *Tee) relay(from *os.File, to io.Writer) {
	defer from.Close()
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		t.keep(buf[:n])
		switch _, err := to.Write(buf[:n]); {
		case hangup.Pipe(err):
			return // the reader has gone, and the command's next write fails too
		case err != nil && !errors.Is(err, windows.ERROR_INVALID_HANDLE): // a detached process has no streams
			t.fail(err)
		}
	}
}

// tempFile returns a file that disappears even if this process is killed.
func tempFile() (*os.File, error) {
	return os.OpenFile(filepath.Join(os.TempDir(), "redlatch-"+rand.Text()), os.O_RDWR|os.O_CREATE|os.O_EXCL|windows.FILE_FLAG_DELETE_ON_CLOSE, 0o600)
}
