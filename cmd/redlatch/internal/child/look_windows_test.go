package child

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
)

func TestQuoteForShell(t *testing.T) {
	for arg, want := range map[string]string{
		"":           `""`,
		"plain-é.1":  `plain-é.1`,
		`C:\dir\`:    `C:\dir\`,
		`C:\a b\`:    `"C:\a b\\"`,
		"a@b+#$~{}":  "a@b+#$~{}",
		"a=b":        `"a=b"`,
		"&|<>^()!":   `"&|<>^()!"`,
		`"&calc`:     `"""&calc"`,
		`\"&calc`:    `"\\""&calc"`,
		`say "a b"`:  `"say ""a b"""`,
		"%OS%":       `"%%cd:~,%OS%%cd:~,%"`,
		"a\u00a0b\t": "\"a\u00a0b\t\"",
	} {
		if got := quoteForShell(arg); got != want {
			t.Errorf("quoteForShell(%q) = %s, want %s", arg, got, want)
		}
	}
}

func TestCommandLine(t *testing.T) {
	t.Setenv("ComSpec", `C:\other.exe`)
	cmd := process.Shell("", false)[0]
	if !strings.EqualFold(cmd, os.Getenv("SystemRoot")+`\system32\cmd.exe`) {
		t.Errorf("the shell is %s", cmd)
	}
	shell := cmd + " /d /e:on /v:off /s /c "
	for _, c := range []struct {
		path          string
		args          []string
		program, line string
	}{
		{`C:\x.exe`, []string{"x", `a "b"`, "%OS%"}, `C:\x.exe`, `x "a \"b\"" %OS%`},
		{`C:\a b\x.BAT`, []string{"x", "a&b"}, cmd, shell + `""C:\a b\x.BAT" "a&b""`},
		{`C:\x.cmd. .`, []string{"x", "a&b"}, cmd, shell + `""C:\x.cmd. ." "a&b""`},
		{`C:\%OS%.bat`, []string{"x"}, cmd, shell + `""C:\%%cd:~,%OS%%cd:~,%.bat""`},
		{"echo", []string{"echo", "hi"}, cmd, shell + `"echo hi"`},
		{cmd, process.Shell(`"a b" "c" & d`, false), cmd, cmd + ` /c ""a b" "c" & d"`},
		{cmd, []string{"cmd", "/c", "xcopy", "a", "b", "/c", "/y"}, cmd, "cmd /c xcopy a b /c /y"},
	} {
		if program, line, err := commandLine(c.path, c.args); program != c.program || line != c.line || err != nil {
			t.Errorf("commandLine(%q, %q) = %s, %s, %v; want %s, %s", c.path, c.args, program, line, err, c.program, c.line)
		}
	}
}

func TestArgumentsThatTheShellWouldCut(t *testing.T) {
	for arg, want := range map[string]error{"a\nb": errControl, "a\rb": errControl, "a\x1ab": errControl, strings.Repeat("a", maxShellLine): errTooLong} {
		if err := CheckArgs(`C:\x.bat`, []string{"x", arg}); !errors.Is(err, want) {
			t.Errorf("%.10q: got %v, want %v", arg, err, want)
		}
	}
}

func TestLookDoesNotRunFilesInTheCurrentDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("PATH", "")
	if err := errors.Join(os.WriteFile("job.bat", nil, 0o600), os.WriteFile("echo.bat", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	_, err := Look("job")
	if e, ok := errors.AsType[*CannotRunError](err); !ok || e.Code != CodeCannotRun {
		t.Errorf("Look(job): got %v, want the exit code %d", err, CodeCannotRun)
	}
	if path, err := Look("echo"); path != "echo" {
		t.Errorf("Look(echo) = %s, %v", path, err)
	}
	if path, err := Look(`.\job`); !strings.HasSuffix(path, `\job.bat`) {
		t.Errorf(`Look(.\job) = %s, %v`, path, err)
	}
}
