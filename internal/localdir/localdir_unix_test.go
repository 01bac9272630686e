//go:build unix

package localdir

import (
	"os"
	"path/filepath"
	"testing"
)

// A user who can remove lock files can cause a second holder.
func TestUnsafeDirectoryIsRejected(t *testing.T) {
	t.Parallel()
	for what, create := range map[string]func(dir string) error{
		"world-writable": func(dir string) error {
			if err := os.Mkdir(dir, 0o700); err != nil {
				return err
			}
			return os.Chmod(dir, 0o777)
		},
		"a link": func(dir string) error { return os.Symlink(t.TempDir(), dir) },
		"a file": func(dir string) error { return os.WriteFile(dir, nil, 0o600) },
	} {
		dir := filepath.Join(t.TempDir(), "redlatch")
		if err := create(dir); err != nil {
			t.Fatal(err)
		}
		if err := ensurePrivateDir(dir); err == nil {
			t.Errorf("accepted a path that is %s", what)
		}
	}
	dir := filepath.Join(t.TempDir(), "redlatch")
	if err := ensurePrivateDir(dir); err != nil {
		t.Error(err)
	}
	if err := ensurePrivateDir(dir); err != nil {
		t.Errorf("existing directory: %v", err)
	}
}
