//go:build unix

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

const (
	// baselineRelease is the commit whose Python package the current one must keep up with.
	baselineRelease = "d9e3eb5"

	// slowStartRelease is the last commit whose agent stalled before its first lock.
	slowStartRelease = "e3864beb"
)

// buildRelease checks a commit out and builds its command in the checkout's root, unless an earlier
// call has done so. Call buildCommand first.
func buildRelease(commit string) (command, error) {
	dir := filepath.Join(commandDir, commit)
	path := filepath.Join(dir, "redlatch")
	if _, err := os.Stat(path); err == nil {
		return command(path), nil
	}
	return command(path), buildAt(commit, dir, "go build -o redlatch ./cmd/redlatch")
}

// buildAt checks a commit out in dir, and runs a shell script there. In the script, $root is the
// current tree.
func buildAt(commit, dir, script string) error {
	const checkout = `root=$(git rev-parse --show-toplevel) && git clone --quiet --shared --no-checkout "$root" "$1" &&
		cd "$1" && git checkout --quiet "$2" && `
	cmd := exec.Command("sh", "-c", checkout+script, "sh", dir, commit)
	cmd.Env = append(os.Environ(), "GOWORK="+filepath.Join(dir, "go.work"))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w: %s", commit, err, out)
	}
	return nil
}
