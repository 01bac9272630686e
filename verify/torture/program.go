//go:build unix

package torture

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/redlatch/redlatch/verify/variant"
)

// Current is the version of workers that are built from the working tree.
const Current = "current"

// A program is a worker executable.
type program struct {
	version string // Current, a commit, or the kind of a Python worker
	path    string
	args    []string
	env     []string   // default: this process's
	python  pythonKind // zero for a Go worker
}

// buildPrograms returns the executables that cfg needs, building them in dir if necessary.
func buildPrograms(ctx context.Context, cfg Config, dir string) ([]program, error) {
	if cfg.Python {
		return pythonPrograms(ctx, cfg.pythonKinds(), dir)
	}
	commits := []string{cfg.Release}
	if cfg.Mixed {
		commits = append(commits, "")
	}
	var programs []program
	for _, commit := range commits {
		path, err := buildProgram(ctx, commit, cfg.Skew != 0, dir)
		if err != nil {
			return nil, err
		}
		programs = append(programs, program{version: cmp.Or(commit, Current), path: path})
	}
	return programs, nil
}

func buildProgram(ctx context.Context, commit string, skewed bool, parent string) (path string, err error) {
	if commit == "" && !skewed {
		return os.Executable()
	}
	dir, err := os.MkdirTemp(parent, "build")
	if err != nil {
		return "", err
	}
	tree, err := variant.Prepare(ctx, dir, commit)
	if err != nil {
		return "", err
	}
	if !skewed {
		tree.UseSystemClock()
	}
	path = filepath.Join(dir, "worker")
	return path, tree.Build(ctx, path, "./verify/cmd/worker")
}

// programOf returns the executable of a slot. Versions alternate in pairs, so that each runs on
// both sides of the network. Python workers are of too many kinds for that.
func (r *run) programOf(slot int) program {
	if r.cfg.Python {
		return r.programs[slot%len(r.programs)]
	}
	return r.programs[slot/sides%len(r.programs)]
}

// skew returns the clock offset of the slot's process: behind, correct and ahead, in turn.
func (s *slot) skew() time.Duration { return time.Duration((s.number+s.starts)%3-1) * s.run.cfg.Skew }
