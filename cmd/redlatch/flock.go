package main

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/internal/input"
	"github.com/redlatch/redlatch/internal/nearest"
	"github.com/redlatch/redlatch/lease"
)

func (a *app) flockCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "flock",
		Short: "run a command under a lock, using flock(1) syntax",
		Example: `redlatch flock -n /var/lock/job ./report.sh
redlatch flock -w 10 -E 75 /var/lock/job -c './fetch && ./load'
redlatch flock --store redis://redis-1 /var/lock/job ./report.sh    lock across hosts`,
		Long: `Replace flock(1) in an existing crontab or script. Like flock, it waits by default and
exits with 1 if it cannot acquire the lock. Without a store it uses local files.

  -s, --shared              acquire a shared lock, if the store supports it
  -x, -e, --exclusive       acquire an exclusive lock (default)
  -n, --nb, --nonblock      do not wait, even with -w; also --nonblocking
  -w, --wait, --timeout S   wait up to S seconds; fractions are allowed
  -E, --conflict-exit-code N
                            exit with N if the lock is held (default 1)
  -o, --close               ignored: the command never inherits a lock descriptor
  -F, --no-fork             ignored: redlatch stays to renew the lock and forward signals
      --fcntl               ignored
      --verbose             log progress to standard error
  -c, --command STRING      after FILE: run STRING with $SHELL or /bin/sh

Differences from flock(1):
  - FILE is only a name. It is not created or opened, and programs that lock the file
    itself are not excluded.
  - Processes that the command leaves in its process group are stopped when it exits.
  - If the lock is lost, the command is stopped and the exit code is 79.
  - File descriptor locks (flock 9, -u) are not supported. In a script, use
    redlatch acquire --for-pid $$.`,
		Annotations: map[string]string{
			usageOf: "redlatch flock [options] FILE|DIR COMMAND [ARG...]\nredlatch flock [options] FILE|DIR -c STRING",
			exitCodes: `  1  the lock is held, or the wait timed out (see -E)
 64  invalid option or store URL
 69  the store is unavailable; nothing was run
 77  the store denied access
 78  the configuration is invalid
 79  the lock was lost and the command was stopped
126  the command cannot be run; 127: it was not found
other codes come from the command; 128+n: it was terminated by signal n`,
			unconfigured: "delegates to run, which reads the configuration",
		},
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			o := flockOptions{flags: []string{"--wait=forever", "--conflict-exit-code=1"}}
			rest, err := o.parse(args)
			switch {
			case err != nil:
				return err
			case o.help:
				return cmd.Help()
			case o.version:
				return a.version()
			}
			words, err := o.run(rest)
			if err != nil {
				return err
			}
			a.local = true
			root := a.root()
			root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
				f := explain(flagError(cmd, err))
				f.next = "redlatch flock --help lists the options" // and not those of run
				return f
			})
			root.SetArgs(words)
			return root.Execute()
		},
	}
}

// flockOptions are flock's own, and what says where the locks are.
type flockOptions struct {
	shared, nonblock, verbose, help, version bool

	flags []string // passed to run, which validates all of them and uses the last of each
}

// flockWords are its options; true: with a value.
var flockWords = map[string]bool{
	"shared": false, "exclusive": false, "nb": false, "nonblock": false, "nonblocking": false, "fcntl": false, "close": false, "no-fork": false, "verbose": false,
	"help": false, "version": false, "unlock": false, "wait": true, "timeout": true, "conflict-exit-code": true,
	"store": true, "namespace": true, "key-template": true, "config": true, "profile": true,
}

var flockLetters = map[byte]string{
	's': "shared", 'x': "exclusive", 'e': "exclusive", 'n': "nonblocking", 'o': "close", 'F': "no-fork", 'h': "help", 'V': "version",
	'u': "unlock", 'w': "wait", 'E': "conflict-exit-code",
}

// parse takes the options off, up to the first word that is none.
func (o *flockOptions) parse(args []string) (rest []string, err error) {
	for len(args) > 0 {
		word := args[0]
		switch {
		case word == "--":
			return args[1:], nil
		case strings.HasPrefix(word, "--"):
			args, err = o.long(word[2:], args[1:])
		case strings.HasPrefix(word, "-") && word != "-":
			args, err = o.short(word[1:], args[1:])
		default:
			return args, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (o *flockOptions) long(word string, args []string) ([]string, error) {
	word, value, has := strings.Cut(word, "=")
	word = wholeOption(word)
	takes, known := flockWords[word]
	switch {
	case !known:
		f := usage("flock has no option --%s", lease.Printable(word))
		f.next = "redlatch flock --help lists the options"
		var words []string
		for w := range flockWords {
			words = append(words, w)
		}
		if near := nearest.Of(word, words); near != "" {
			f.next = "did you mean --" + near + "?"
		}
		return nil, f
	case has && !takes:
		return nil, usage("--%s takes no value", word)
	case takes && !has && len(args) == 0:
		return nil, usage("the value of --%s is missing", word)
	case takes && !has:
		value, args = args[0], args[1:]
	}
	return args, o.set(word, value)
}

// wholeOption expands an unambiguous abbreviation, such as --excl. The options of flock(1) take
// precedence over ours, so --s is --shared and not --store.
func wholeOption(word string) string {
	var standard, ours []string
	for option := range flockWords {
		switch {
		case option == word:
			return word
		case !strings.HasPrefix(option, word), option == "nonblock": // an abbreviation of nonblocking
		case slices.Contains([]string{"store", "namespace", "key-template", "config", "profile"}, option):
			ours = append(ours, option)
		default:
			standard = append(standard, option)
		}
	}
	switch {
	case len(standard) == 1:
		return standard[0]
	case len(standard) == 0 && len(ours) == 1:
		return ours[0]
	}
	return word
}

// short takes letters that stand together; what follows one that takes a value is it.
func (o *flockOptions) short(letters string, args []string) ([]string, error) {
	for i := range len(letters) {
		word, known := flockLetters[letters[i]]
		if !known {
			f := usage("flock has no option -%s", lease.Printable(letters[i:i+1]))
			f.next = "redlatch flock --help lists the options"
			return nil, f
		}
		if !flockWords[word] {
			if err := o.set(word, ""); err != nil {
				return nil, err
			}
			continue
		}
		value := letters[i+1:]
		if value == "" {
			if len(args) == 0 {
				return nil, usage("the value of -%c is missing", letters[i])
			}
			value, args = args[0], args[1:]
		}
		return args, o.set(word, value)
	}
	return args, nil
}

func (o *flockOptions) set(word, value string) error {
	switch word {
	case "shared":
		o.shared = true
	case "exclusive":
		o.shared = false
	case "nb", "nonblock", "nonblocking":
		o.nonblock = true
	case "wait", "timeout":
		if seconds, err := strconv.ParseFloat(value, 64); err == nil { // flock(1) accepts 1e3
			value = strconv.FormatFloat(seconds, 'f', -1, 64)
		}
		o.flags = append(o.flags, "--wait="+value)
	case "verbose":
		o.verbose = true
	case "help":
		o.help = true
	case "version":
		o.version = true
	case "unlock":
		return noDescriptors()
	case "conflict-exit-code", "store", "namespace", "key-template", "config", "profile":
		o.flags = append(o.flags, "--"+word+"="+value)
	}
	return nil
}

func noDescriptors() error {
	f := usage("file descriptor locks are not supported")
	f.next = `in a script: lock=$(redlatch acquire -w forever --for-pid $$ --export NAME) || exit; eval "$lock", and redlatch release NAME`
	return f
}

// run is the command line of redlatch run that does what was asked for.
func (o *flockOptions) run(rest []string) ([]string, error) {
	example := "for example: redlatch flock -n /var/lock/job ./report.sh"
	switch {
	case len(rest) == 0 || rest[0] == "":
		f := usage("the file is missing")
		f.next = example
		return nil, f
	case len(rest) == 1 && strings.Trim(rest[0], "0123456789") == "":
		return nil, noDescriptors()
	case len(rest) == 1:
		f := usage("the command is missing")
		f.next = example
		return nil, f
	}
	if file := rest[0]; input.Control(file) || strings.TrimSpace(file) != file {
		return nil, usage("the file name %q contains a control character or surrounding white space", file)
	}
	name, err := flockName(rest[0])
	if err != nil {
		return nil, err
	}
	argv := rest[1:]
	if argv[0] == "-c" || argv[0] == "--command" {
		if len(argv) != 2 {
			return nil, usage("%s takes one argument, got %d: quote the whole command", argv[0], len(argv)-1)
		}
		argv = shell(argv[1], false)
		if sh := os.Getenv("SHELL"); sh != "" {
			argv[0] = sh
		}
	}
	words := append([]string{"run"}, o.flags...)
	if o.nonblock { // overrides -w in any position
		words = append(words, "--wait=0")
	}
	if !o.verbose {
		words = append(words, "-q")
	}
	if o.shared {
		words = append(words, "--shared")
	}
	return append(append(words, name, "--"), argv...), nil
}

// realPath follows symbolic links, also to where no file is yet: flock(1) may make it at any time.
func realPath(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	dir := filepath.Dir(path)
	if dir == path {
		return path
	}
	return filepath.Join(realPath(dir), filepath.Base(path))
}

// flockName is the lock's name for a file: its path, or a hash of one that is no name.
func flockName(file string) (string, error) {
	path, err := filepath.Abs(file)
	if err != nil {
		return "", usage("%s: %v", quoted(file), err)
	}
	path = realPath(path) // two names of one file are one lock
	name := "flock/" + strings.Trim(filepath.ToSlash(path), "/")
	if lease.CheckName(name) != nil {
		sum := sha256.Sum256([]byte(path))
		name = fmt.Sprintf("flock/%s", hex.EncodeToString(sum[:]))
	}
	return name, nil
}
