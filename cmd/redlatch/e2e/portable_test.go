package e2e

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// roleFlag makes the test executable act as a command, so that a test needs no shell.
const roleFlag = "-role"

// roles are the commands that the test executable can act as.
var roles = map[string]func(args []string) error{
	"print": func(args []string) error {
		_, err := fmt.Printf("%q\n", args)
		return err
	},
	"env": func([]string) error {
		_, err := fmt.Println(strings.Join(os.Environ(), "\n"))
		return err
	},
	"exit": func(args []string) error {
		code, _ := strconv.Atoi(args[0])
		fmt.Println("to stdout")
		fmt.Fprintln(os.Stderr, "to stderr")
		os.Exit(code)
		return nil
	},
	// await runs until a file exists.
	"await": func(args []string) error {
		fmt.Printf("awaiting %d\n", os.Getpid())
		for {
			if _, err := os.Stat(args[0]); err == nil {
				return nil
			}
			time.Sleep(20 * time.Millisecond)
		}
	},
	// count adds its fence to a file. It fails if another count is running.
	"count": func(args []string) error {
		if err := os.Mkdir(args[0]+".busy", 0o700); err != nil {
			return err
		}
		fences, _ := os.ReadFile(args[0])
		time.Sleep(100 * time.Millisecond) // widens an overlap
		if err := os.WriteFile(args[0], fmt.Appendln(fences, os.Getenv("REDLATCH_FENCE")), 0o600); err != nil {
			return err
		}
		return os.Remove(args[0] + ".busy")
	},
	"parent": func(args []string) error { return subcommand(args).Run() },
	"leave":  func(args []string) error { return subcommand(args).Start() },
}

func subcommand(args []string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd
}

// playRole acts as a command and exits, if the arguments ask for that.
func playRole() {
	if len(os.Args) < 3 || os.Args[1] != roleFlag {
		return
	}
	if err := roles[os.Args[2]](os.Args[3:]); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// role returns the command for a role.
func role(name string, args ...string) []string {
	self, _ := os.Executable()
	return append([]string{self, roleFlag, name}, args...)
}

// under returns redlatch's arguments: the words of prefix, and then the command.
func under(prefix string, command ...string) []string {
	return slices.Concat(strings.Fields(prefix), []string{"--"}, command)
}

// awkwardArgs are arguments that a shell would change.
var awkwardArgs = []string{"a b", "", "a&b", "a|b", "<a>", "^", "(a)", "a=b;c,d", "!OS!", `C:\dir\`, `C:\a b\`, `"`}

func TestArgumentsReachAProgramUnchanged(t *testing.T) {
	t.Parallel()
	args := append([]string{`say "a b"`, `\"`, "two\nlines", "é世", "%OS%"}, awkwardArgs...)
	p := start(t, redisURL(t), under("run job", role("print", args...)...)...).want(0)
	if got, want := p.out.String(), fmt.Sprintf("%q\n", args); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFourProcessesTakeTurns(t *testing.T) {
	t.Parallel()
	eachNotifier(t, func(t *testing.T, store string) {
		file := filepath.Join(t.TempDir(), "fences")
		var procs []*proc
		for range 4 {
			procs = append(procs, start(t, store, under("run -w forever --ttl "+longTTL+" job", role("count", file)...)...))
		}
		for _, p := range procs {
			p.want(0)
		}
		text, _ := os.ReadFile(file)
		var fences []uint64
		for word := range strings.FieldsSeq(string(text)) {
			fence, _ := strconv.ParseUint(word, 10, 64)
			fences = append(fences, fence)
		}
		if !slices.IsSorted(fences) || len(slices.Compact(fences)) != 4 {
			t.Errorf("got the fences %q, want four in increasing order", text)
		}
	})
}
