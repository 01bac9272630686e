package released

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Checkout writes the source of a commit of the clone at root into a directory. Git keeps no note of it, as it would of a worktree.
func Checkout(root, commit, dir string) error {
	git := exec.Command("git", "-C", root, "archive", "--format=tar", commit)
	var said strings.Builder
	git.Stderr = &said
	out, err := git.StdoutPipe()
	if err != nil {
		return err
	}
	if err := git.Start(); err != nil {
		return err
	}
	unpacked := unpack(out, dir)
	_, _ = io.Copy(io.Discard, out) // or git would wait for its reader
	if err := git.Wait(); err != nil {
		return fmt.Errorf("the source of %s is not in this clone's history (a shallow clone has none: git fetch --unshallow): %w: %s", commit, err, said.String())
	}
	return unpacked
}

func unpack(from io.Reader, dir string) error {
	for r := tar.NewReader(from); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		file := filepath.Join(dir, filepath.FromSlash(h.Name))
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return err
		}
		text, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		if err := os.WriteFile(file, text, os.FileMode(h.Mode).Perm()); err != nil {
			return err
		}
	}
}

// storeModules returns the directories of the store modules in a source tree.
func storeModules(root string) []string {
	files, _ := filepath.Glob(filepath.Join(root, "*store", "go.mod")) // the pattern is valid
	for i, file := range files {
		files[i] = filepath.Base(filepath.Dir(file))
	}
	return files
}
