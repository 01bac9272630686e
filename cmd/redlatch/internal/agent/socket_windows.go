package agent

import (
	"errors"
	"io"
	"os"
)

// Stdio returns standard input and output as arguments for [Agent.Serve].
func Stdio() (in io.ReadCloser, out io.Writer) { return os.Stdin, os.Stdout }

// acceptConnections returns in, because Windows cannot pass descriptors over a socket.
func acceptConnections(in io.ReadCloser, _ func(io.ReadWriteCloser)) io.ReadCloser { return in }

func writeWithFile(io.Writer, []byte, *os.File) error { return errors.ErrUnsupported }
