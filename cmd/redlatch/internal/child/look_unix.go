//go:build unix

package child

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// maxShebang is how much of a "#!" line Linux reads, in bytes.
const maxShebang = 256

var (
	errDirectory     = errors.New("it is a directory")
	errNotExecutable = errors.New("it is not executable (try chmod +x)")
	errCRLF          = errors.New("the script has Windows line endings (CRLF); convert them with dos2unix")
)

// Look finds a command's executable as execvp does. It is called before acquiring the lock, so that
// a mistyped command locks nothing. The error is a *CannotRunError.
func Look(name string) (string, error) {
	if strings.Contains(name, "/") {
		return name, lookError(name, runnable(name))
	}
	dirs, failure := os.Getenv("PATH"), errNotFound
	if dirs == "" {
		return "", lookError(name, failure)
	}
	for dir := range strings.SplitSeq(dirs, ":") {
		dir = cmp.Or(dir, ".") // as POSIX specifies
		file := path.Join(dir, name)
		if !strings.Contains(file, "/") {
			file = "./" + file
		}
		switch err := runnable(file); {
		case err == nil && name != "":
			return file, nil
		case errors.Is(err, errNotExecutable), errors.Is(err, errCRLF):
			failure = err // a later directory may still have an executable
		}
	}
	return "", lookError(name, failure)
}

func lookError(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errNotFound), errors.Is(err, errNoFile), errors.Is(err, errCRLF):
		return &CannotRunError{Name: name, Code: CodeNotFound, Err: err}
	}
	return &CannotRunError{Name: name, Code: CodeCannotRun, Err: err}
}

func runnable(file string) error {
	info, err := os.Stat(file)
	switch {
	case isNotExist(err):
		return errNoFile
	case err != nil:
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			err = pathErr.Err
		}
		return err
	case info.IsDir():
		return errDirectory
	case unix.Access(file, unix.X_OK) != nil:
		return errNotExecutable
	}
	return checkInterpreter(file)
}

// checkInterpreter returns an error if file is a script whose interpreter is missing.
func checkInterpreter(file string) error {
	f, err := os.Open(file)
	if err != nil {
		return nil // it may be executable but not readable
	}
	defer f.Close()
	head := make([]byte, maxShebang)
	n, _ := io.ReadFull(f, head)
	line, ok := strings.CutPrefix(string(head[:n]), "#!")
	if !ok {
		return nil
	}
	line, _, _ = strings.Cut(line, "\n")
	words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' }) // as the kernel does
	if len(words) == 0 || unix.Access(words[0], unix.X_OK) == nil {
		return nil
	}
	if strings.HasSuffix(words[0], "\r") {
		return fmt.Errorf("its interpreter %q was not found: %w", words[0], errCRLF)
	}
	return fmt.Errorf("its interpreter %q was not found", words[0])
}

func isNotExist(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR)
}

// CheckArgs returns nil, because a program can receive any arguments that this process did.
func CheckArgs(string, []string) error { return nil }
