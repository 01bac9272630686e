//go:build unix

package child

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// pidVariables name the process that systemd's activated sockets and watchdog are meant for. A
// process with another ID ignores the sockets and the watchdog.
var pidVariables = []string{"LISTEN_PID", "WATCHDOG_PID"}

// become is the argument that makes the guard program exec the command.
const become = "become"

// program returns the program to start. If one of pidVariables names this process, that is our own
// executable, which updates the variable and execs the command: the new process ID is not known
// before the fork.
func (c *Command) program() (path string, args []string) {
	us := strconv.Itoa(os.Getpid())
	if !slices.ContainsFunc(pidVariables, func(key string) bool { return slices.Contains(c.Env, key+"="+us) }) {
		return c.Path, c.Args
	}
	self, err := ownProgram()
	if err != nil {
		return c.Path, c.Args // the command still runs, but ignores the sockets
	}
	return self, append([]string{GuardName, guardArg, become, us, c.Path}, c.Args...)
}

// becomeCommand sets the pidVariables that named redlatch to its own process ID and execs the
// command. It returns only on failure.
func becomeCommand(args []string) int {
	if len(args) < 3 {
		return CodeCannotRun // not invoked by redlatch
	}
	from, path, argv := args[0], args[1], args[2:]
	env := os.Environ()
	env = slices.DeleteFunc(env, func(entry string) bool { return strings.HasPrefix(entry, "LISTEN_PIDFDID=") }) // also identifies redlatch
	for i, entry := range env {
		if key, value, _ := strings.Cut(entry, "="); value == from && slices.Contains(pidVariables, key) {
			env[i] = key + "=" + strconv.Itoa(os.Getpid())
		}
	}
	err := syscall.Exec(path, argv, env)
	if errors.Is(err, syscall.ENOEXEC) {
		err = syscall.Exec("/bin/sh", append([]string{"sh", path}, argv[1:]...), env)
	}
	var cannot *CannotRunError
	_ = errors.As(startError(argv[0], err), &cannot)
	fmt.Fprintln(os.Stderr, "redlatch:", cannot)
	return cannot.Code
}
