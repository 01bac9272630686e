//go:build unix

package config

import (
	"os"
	"path/filepath"
	"testing"
)

// TestADirectoryOfSomebodyElse is refused: who can remove the files can let two in.
func TestADirectoryOfSomebodyElse(t *testing.T) {
	t.Parallel()
	for what, make := range map[string]func(dir string) error{
		"writable for all": func(dir string) error {
			if err := os.Mkdir(dir, 0o700); err != nil {
				return err
			}
			return os.Chmod(dir, 0o777)
		},
		"a link": func(dir string) error { return os.Symlink(t.TempDir(), dir) },
		"a file": func(dir string) error { return os.WriteFile(dir, nil, 0o600) },
	} {
		dir := filepath.Join(t.TempDir(), "redlatch")
		if err := make(dir); err != nil {
			t.Fatal(err)
		}
		if err := ensurePrivateDir(dir); err == nil {
			t.Errorf("a directory that is %s is used", what)
		}
	}
	dir := filepath.Join(t.TempDir(), "redlatch")
	if err := ensurePrivateDir(dir); err != nil {
		t.Error(err)
	}
	if err := ensurePrivateDir(dir); err != nil {
		t.Errorf("the second time: %v", err)
	}
}
