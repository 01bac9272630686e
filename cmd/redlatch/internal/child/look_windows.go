package child

import (
	"errors"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"

	"golang.org/x/sys/windows"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
)

// builtins are the commands of cmd.exe that can be run by name. Those that execute their arguments,
// such as call and start, are omitted.
var builtins = strings.Fields("assoc cd chdir cls copy date del dir echo erase exit ftype md mkdir mklink move " +
	"pause rd ren rename rmdir set time type ver vol")

// maxShellLine is the longest command line that cmd.exe accepts, in UTF-16 code units.
const maxShellLine = 8191

var (
	errCurrentDir = errors.New(`it is in the current directory: put .\ before its name`)
	errControl    = errors.New("cmd.exe cannot receive a newline or another control character: put the text in a file")
	errTooLong    = errors.New("cmd.exe cannot receive more than 8191 characters: put the text in a file")
)

// Look returns the absolute path of a command's executable, or the name of a built-in command of
// cmd.exe if there is no such executable. The error is a *CannotRunError.
func Look(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	switch {
	case err == nil:
		return path, nil
	case slices.Contains(builtins, strings.ToLower(name)):
		return name, nil
	case errors.Is(err, exec.ErrDot):
		return "", startError(name, errCurrentDir)
	case !isNotExist(err):
		return "", startError(name, err)
	case filepath.Base(name) == name:
		err = errNotFound
	default:
		err = errNoFile
	}
	return "", &CannotRunError{Name: name, Code: CodeNotFound, Err: err}
}

func isNotExist(err error) bool {
	return errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist)
}

// CheckArgs returns a *CannotRunError if the program at path cannot receive args intact.
func CheckArgs(path string, args []string) error {
	_, _, err := commandLine(path, args)
	return err
}

// commandLine returns the program and the command line that run a command that Look found.
func commandLine(path string, args []string) (program, line string, err error) {
	name := args[0]
	file := strings.ToLower(strings.TrimRight(filepath.Base(path), ". ")) // Windows ignores that suffix
	ext := filepath.Ext(file)
	isBatchFile := ext == ".bat" || ext == ".cmd"
	if isBatchFile || !filepath.IsAbs(path) {
		words := []string{quoteForShell(path)}
		for _, arg := range args[1:] {
			words = append(words, quoteForShell(arg))
		}
		// The switches override the registry's AutoRun commands, command extensions and delayed
		// expansion, and prevent the whole line from being taken as a program's name.
		path, file = process.Shell("", false)[0], "cmd.exe"
		args = []string{path, "/d", "/e:on", "/v:off", "/s", "/c", strings.Join(words, " ")}
	}
	last := len(args) - 1
	c := slices.IndexFunc(args, func(arg string) bool { return strings.EqualFold(arg, "/c") })
	endsWithScript := c >= 1 && c == last-1
	if file != "cmd.exe" || !endsWithScript {
		return path, windows.ComposeCommandLine(args), nil
	}
	// cmd.exe removes the outer quotes and takes the rest as it is. It has no backslash escapes.
	line = windows.ComposeCommandLine(args[:last]) + ` "` + args[last] + `"`
	switch {
	case strings.ContainsFunc(line, func(r rune) bool { return r < ' ' && r != '\t' }):
		return "", "", startError(name, errControl)
	case len(utf16.Encode([]rune(line))) > maxShellLine:
		return "", "", startError(name, errTooLong)
	}
	return path, line, nil
}

// quoteForShell quotes arg so that cmd.exe treats it as one word of text, both on its command line
// and where a batch file passes it on to a program.
func quoteForShell(arg string) string {
	special := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(`\/:.-_*?#$+@~[]{}'`, r)
	}
	if arg != "" && !strings.ContainsFunc(arg, special) {
		return arg
	}
	// Quoted text ends at any quote, so the next part reopens it immediately. Programs read the pair
	// as one quote, and need the backslashes before it doubled.
	var quoted strings.Builder
	for part := range strings.SplitSeq(arg, `"`) {
		backslashes := part[len(strings.TrimRight(part, `\`)):]
		quoted.WriteString(`"` + part + backslashes + `"`)
	}
	// Variables expand even in quotes, and % has no escape on a command line. Following it with an
	// empty substring of the current directory keeps it from starting a variable's name.
	return strings.ReplaceAll(quoted.String(), "%", "%%cd:~,%")
}
