//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

// A lock directory created by an administrator would be unusable for the user who runs the jobs.
func TestReadOnlyCommandsDoNotCreateTheLockDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "locks")
	start(t, "file:"+dir, "ls").want(0)
	start(t, "file:"+dir, "wait", "job").want(0)
	start(t, "file:"+dir, "is-held", "job").want(codeFree)
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the directory was created (stat error: %v)", err)
	}
}
