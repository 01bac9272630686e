package input

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestFileSizeLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for size, want := range map[int]error{MaxFileSize: nil, MaxFileSize + 1: ErrTooLarge} {
		write(t, path, strings.Repeat("x", size))
		if _, err := File(path); !errors.Is(err, want) {
			t.Errorf("%d bytes: got %v, want %v", size, err, want)
		}
	}
}

func TestTOMLLimits(t *testing.T) {
	deep := strings.Repeat("a.", MaxNesting) + "a"
	for text, allowed := range map[string]bool{
		deep[2:] + " = 1.5":                   true,
		"# " + deep:                           true,
		`a = "\"` + deep + `"`:                true,
		"a = '''\n'" + deep + "'''":           true,
		deep + " = 1":                         false,
		"[" + deep + "]":                      false,
		"# it's\n" + deep:                     false,
		`a = '\'` + "\n" + deep:               false,
		`a = ""` + "\n" + deep:                false,
		`a = """x""""` + "\n" + deep:          false,
		strings.Repeat(`"=".`, MaxNesting):    false,
		strings.Repeat("[\n", MaxNesting+1):   false,
		strings.Repeat("a={", MaxNesting+1):   false,
		strings.Repeat("[a]\n", MaxEntries+1): false,
	} {
		if err := CheckTOML("f", text); (err == nil) != allowed {
			t.Errorf("CheckTOML(%.50q) = %v, want allowed = %v", text, err, allowed)
		}
	}
}

func TestReloaderKeepsLastTextDuringRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	var files Reloader
	check := func(want string) {
		t.Helper()
		if got, err := files.File(path); got != want || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	write(t, path, "old")
	check("old")
	write(t, path, "")
	check("old")
	write(t, path, "new")
	check("new")
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	check("new")
}
