package input

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestValue(t *testing.T) {
	for in, want := range map[string]string{
		"prod": "prod", "prod\r\n": "prod", "\ufeffprod": "prod", " \tprod\u00a0": "prod", `"prod"`: "prod", "'prod '\r\n": "prod",
		`"`: `"`, `a"b"`: `a"b"`, `"a'`: `"a'`, "a b": "a b", "\r\n": "", `""`: "",
	} {
		if got := Value(in); got != want {
			t.Errorf("Value(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestSecret(t *testing.T) {
	for in, want := range map[string]string{"pw\r\n": "pw", "pw \n  \n": "pw ", "\ufeffpw\n": "pw", ` "pw" `: ` "pw" `} {
		if got := Secret(in); got != want {
			t.Errorf("Secret(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestFilesInOtherEncodingsAreRefusedByName(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for in, want := range map[string]string{
		"\xef\xbb\xbfa\r\n": "", "\xff\xfea\x00": "UTF-16", "\xfe\xff\x00a": "UTF-16", "a\x00b\x00": "UTF-16", "a\n\xfc\n": "line 2 is not UTF-8; it may be Latin-1",
	} {
		if err := os.WriteFile(path, []byte(in), 0o600); err != nil {
			t.Fatal(err)
		}
		text, err := File(path)
		if err == nil {
			err = CheckText(path, text)
		}
		switch {
		case want == "" && (err != nil || text != "a\r\n"):
			t.Errorf("%q is read as %q, %v", in, text, err)
		case want != "" && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("%q: %v, want %q in it", in, err, want)
		}
	}
}
