package agent

import (
	"errors"
	"io"
	"net"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/windows"
)

// socket does I/O on a Winsock handle. Package net adopts a handle only through an [os.File], which
// treats it as a file: it passes offsets that a socket forbids, and closes it with CloseHandle.
type socket struct {
	mu     sync.Mutex // closesocket must not overlap another call
	handle windows.Handle
	closed bool
}

// transfer is a read or write in progress.
type transfer struct {
	windows.Overlapped // first, so that its address is the transfer's

	n    uint32
	done chan error
}

// completionPort returns the port of all sockets. One thread waits for it.
var completionPort = sync.OnceValues(func() (windows.Handle, error) {
	port, err := windows.CreateIoCompletionPort(windows.InvalidHandle, 0, 0, 0)
	if err == nil {
		go completeTransfers(port)
	}
	return port, err
})

func completeTransfers(port windows.Handle) {
	var (
		n   uint32
		key uintptr
		o   *windows.Overlapped
	)
	for {
		err := windows.GetQueuedCompletionStatus(port, &n, &key, &o, windows.INFINITE)
		t := (*transfer)(unsafe.Pointer(o)) // nil only after a timeout or if the port is closed
		t.n = n
		t.done <- err
	}
}

// newSocket takes ownership of an overlapped socket.
func newSocket(h windows.Handle) (*socket, error) {
	port, err := completionPort()
	if err == nil {
		_, err = windows.CreateIoCompletionPort(h, port, 0, 0)
	}
	if err != nil {
		return nil, errors.Join(err, windows.Closesocket(h))
	}
	return &socket{handle: h}, nil
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.do(p, func(buf *windows.WSABuf, o *windows.Overlapped) error {
		return windows.WSARecv(s.handle, buf, 1, new(uint32), new(uint32), o, nil)
	})
	if n == 0 && err == nil && len(p) > 0 {
		return 0, io.EOF
	}
	return n, err
}

func (s *socket) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		var n int
		n, err = s.do(p[written:], func(buf *windows.WSABuf, o *windows.Overlapped) error {
			return windows.WSASend(s.handle, buf, 1, new(uint32), 0, o, nil)
		})
		written += n
	}
	return written, err
}

// do starts a transfer and waits for the port, which also reports one that succeeds immediately.
func (s *socket) do(p []byte, start func(*windows.WSABuf, *windows.Overlapped) error) (int, error) {
	buf := windows.WSABuf{Len: uint32(len(p)), Buf: unsafe.SliceData(p)}
	t := &transfer{done: make(chan error, 1)}
	var pinner runtime.Pinner
	defer pinner.Unpin()
	pinner.Pin(buf.Buf)
	pinner.Pin(t)

	err := net.ErrClosed
	s.mu.Lock()
	if !s.closed {
		err = start(&buf, &t.Overlapped)
	}
	s.mu.Unlock()
	if err == nil || errors.Is(err, windows.ERROR_IO_PENDING) {
		err = <-t.done
	}
	return int(t.n), err
}

// Close interrupts any reads and writes.
func (s *socket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return net.ErrClosed
	}
	s.closed = true
	// This works even if the client still has its descriptor. It fails if nothing is in progress.
	_ = windows.CancelIoEx(s.handle, nil)
	return windows.Closesocket(s.handle)
}
