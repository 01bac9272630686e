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

// Checkout extracts a commit of the repository at root into dir. Unlike a worktree, it leaves no
// record in the repository.
func Checkout(root, commit, dir string) error {
	git := exec.Command("git", "-C", root, "archive", "--format=tar", commit)
	var stderr strings.Builder
	git.Stderr = &stderr
	out, err := git.StdoutPipe()
	if err != nil {
		return err
	}
	if err := git.Start(); err != nil {
		return err
	}
	unpacked := unpack(out, dir)
	_, _ = io.Copy(io.Discard, out) // drain the pipe so that git can exit
	if err := git.Wait(); err != nil {
		return fmt.Errorf("commit %s is not in this clone (if it is shallow, run git fetch --unshallow): %w: %s", commit, err, stderr.String())
	}
	if unpacked != nil {
		return unpacked
	}
	return replaceSchedule(dir)
}

// replaceSchedule lets a checkout build without downloading its own schedule module, which no
// module of 2f74d14 replaces with its directory.
func replaceSchedule(dir string) error {
	if len(libraryModules(dir, "schedule")) == 0 {
		return nil
	}
	_, err := goTool(dir, "mod", "edit", "-replace="+modulePath+"/schedule=../schedule", "verify/go.mod")
	return err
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

// libraryModules returns the top-level module directories that match one of the patterns.
func libraryModules(root string, patterns ...string) (dirs []string) {
	for _, pattern := range patterns {
		files, _ := filepath.Glob(filepath.Join(root, pattern, "go.mod")) // the patterns are valid
		for _, file := range files {
			dirs = append(dirs, filepath.Base(filepath.Dir(file)))
		}
	}
	return dirs
}
