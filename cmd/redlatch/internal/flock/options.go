// Package flock translates flock(1) arguments into those of redlatch run, and file paths into lock
// names.
package flock

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/internal/input"
	"github.com/redlatch/redlatch/internal/nearest"
	"github.com/redlatch/redlatch/lease"
)

// Options holds the options of flock(1) and the store flags.
type Options struct {
	shared, nonblock, verbose, Help, Version bool

	flags []string // passed to run, which validates all of them and uses the last of each
}

// NewOptions returns the defaults of flock(1).
func NewOptions() *Options {
	return &Options{flags: []string{"--wait=forever", "--conflict-exit-code=1"}}
}

// longOptions maps each option to whether it takes a value.
var longOptions = map[string]bool{
	"shared": false, "exclusive": false, "nb": false, "nonblock": false, "nonblocking": false, "fcntl": false, "close": false, "no-fork": false, "verbose": false,
	"help": false, "version": false, "unlock": false, "wait": true, "timeout": true, "conflict-exit-code": true,
	"store": true, "namespace": true, "key-template": true, "config": true, "profile": true, "history": false, "expect": true,
	"expect-at": true, "expect-within": true, "tz": true, "keep-output": false, "wait-background": false,
}

var shortOptions = map[byte]string{
	's': "shared", 'x': "exclusive", 'e': "exclusive", 'n': "nonblocking", 'o': "close", 'F': "no-fork", 'h': "help", 'V': "version",
	'u': "unlock", 'w': "wait", 'E': "conflict-exit-code",
}

// Parse consumes the leading options and returns the remaining arguments.
func (o *Options) Parse(args []string) (rest []string, err error) {
	for len(args) > 0 {
		word := args[0]
		switch {
		case word == "--":
			return args[1:], nil
		case strings.HasPrefix(word, "--"):
			args, err = o.parseLong(word[2:], args[1:])
		case strings.HasPrefix(word, "-") && word != "-":
			args, err = o.parseShort(word[1:], args[1:])
		default:
			return args, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (o *Options) parseLong(word string, args []string) ([]string, error) {
	word, value, has := strings.Cut(word, "=")
	word = expandOption(word)
	takes, known := longOptions[word]
	switch {
	case !known:
		f := exit.Usagef("flock has no option --%s", lease.Printable(word))
		f.Hint = "redlatch flock --help lists the options"
		words := slices.Collect(maps.Keys(longOptions))
		if near := nearest.Of(word, words); near != "" {
			f.Hint = "did you mean --" + near + "?"
		}
		return nil, f
	case has && word == "wait-background": // its value is optional
		o.flags = append(o.flags, "--wait-background="+value)
		return args, nil
	case has && !takes:
		return nil, exit.Usagef("--%s takes no value", word)
	case takes && !has && len(args) == 0:
		return nil, exit.Usagef("the value of --%s is missing", word)
	case takes && !has:
		value, args = args[0], args[1:]
	}
	return args, o.set(word, value)
}

// expandOption expands an unambiguous abbreviation, such as --excl. The options of flock(1) take
// precedence over ours, so --s is --shared and not --store.
func expandOption(word string) string {
	var standard, ours []string
	for option := range longOptions {
		switch {
		case option == word:
			return word
		case !strings.HasPrefix(option, word), option == "nonblock": // an abbreviation of nonblocking
		case slices.Contains([]string{"expect-at", "expect-within", "tz", "keep-output", "wait-background"}, option): // they would make --exp, --t, --k and --w ambiguous
		case slices.Contains([]string{"store", "namespace", "key-template", "config", "profile", "history", "expect"}, option):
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

// parseShort parses a group of short options. An option with a value consumes the rest of the
// group.
func (o *Options) parseShort(letters string, args []string) ([]string, error) {
	for i := range len(letters) {
		word, known := shortOptions[letters[i]]
		if !known {
			f := exit.Usagef("flock has no option -%s", lease.Printable(letters[i:i+1]))
			f.Hint = "redlatch flock --help lists the options"
			return nil, f
		}
		if !longOptions[word] {
			if err := o.set(word, ""); err != nil {
				return nil, err
			}
			continue
		}
		value := letters[i+1:]
		if value == "" {
			if len(args) == 0 {
				return nil, exit.Usagef("the value of -%c is missing", letters[i])
			}
			value, args = args[0], args[1:]
		}
		return args, o.set(word, value)
	}
	return args, nil
}

func (o *Options) set(word, value string) error {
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
		o.Help = true
	case "version":
		o.Version = true
	case "unlock":
		return descriptorError()
	case "history", "keep-output", "wait-background":
		o.flags = append(o.flags, "--"+word)
	case "conflict-exit-code", "expect", "expect-at", "expect-within", "tz", "store", "namespace", "key-template", "config", "profile":
		o.flags = append(o.flags, "--"+word+"="+value)
	}
	return nil
}

func descriptorError() error {
	f := exit.Usagef("file descriptor locks are not supported")
	f.Hint = `in a script: lock=$(redlatch acquire -w forever --for-pid $$ --export NAME) || exit; eval "$lock", and redlatch release NAME`
	return f
}

// RunArgs returns the equivalent redlatch run command line.
func (o *Options) RunArgs(rest []string) ([]string, error) {
	example := "for example: redlatch flock -n /var/lock/job ./report.sh"
	switch {
	case len(rest) == 0 || rest[0] == "":
		f := exit.Usagef("the file is missing")
		f.Hint = example
		return nil, f
	case len(rest) == 1 && strings.Trim(rest[0], "0123456789") == "":
		return nil, descriptorError()
	case len(rest) == 1:
		f := exit.Usagef("the command is missing")
		f.Hint = example
		return nil, f
	}
	if file := rest[0]; input.Control(file) || strings.TrimSpace(file) != file {
		return nil, exit.Usagef("the file name %q contains a control character or surrounding white space", file)
	}
	name, err := Name(rest[0])
	if err != nil {
		return nil, err
	}
	argv := rest[1:]
	if argv[0] == "-c" || argv[0] == "--command" {
		if len(argv) != 2 {
			return nil, exit.Usagef("%s takes one argument, got %d: quote the whole command", argv[0], len(argv)-1)
		}
		argv = process.Shell(argv[1], true)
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
