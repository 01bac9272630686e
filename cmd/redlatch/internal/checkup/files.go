package checkup

import (
	"context"

	"github.com/redlatch/redlatch/driver"
)

// Files are what is known of a directory with locks.
type Files struct {
	Dir  string
	Open error // it cannot be used, and the store says why

	System fileSystem
	Boot   string // "" where that is not known
	Trial  error
}

// fileSystem is what a directory is on.
type fileSystem struct {
	err   error
	kind  string // "" where nobody here knows its number
	bytes uint64 // that are free to us
	files uint64 // likewise; of what counts none, the most there can be
}

// GatherFiles gathers what there is to know of the directory; err is why its store could not be
// opened.
func GatherFiles(ctx context.Context, dir string, store driver.Store, err error) *Files {
	f := &Files{Dir: dir, Open: err, Boot: bootID()}
	if f.System = lookAt(dir); err == nil {
		f.Trial = try(ctx, store)
	}
	return f
}

// Directory is what is found of it.
func Directory(f *Files) []Finding {
	if f.Open != nil {
		opened := broken(f.Open)
		opened.Check = "directory"
		return []Finding{opened}
	}
	var found []Finding
	for _, c := range []struct {
		name string
		look func(*Files) Finding
	}{
		{"directory", func(f *Files) Finding { return ok("%s is this user's alone, and can be written", f.Dir) }},
		{trial, func(f *Files) Finding { return checkTrial(f.Trial) }},
		{"file-system", checkFileSystem},
		{"room", checkRoom},
		{"boot", checkBoot},
	} {
		one := c.look(f)
		one.Check = c.name
		found = append(found, one)
	}
	return found
}

const overlay = "overlay"

// checkFileSystem is about what the store takes: one that other hosts may see it refuses, as
// far as it knows it.
func checkFileSystem(f *Files) Finding {
	switch s := f.System; {
	case s.err != nil:
		return unknown("", "it cannot be looked at: %v", s.err)
	case s.kind == overlay:
		return warn("mount a directory of the host, or use a server", "an overlay, a container's own: it excludes in this container only")
	case s.kind == "":
		return unknown("use a directory on a local disk", "of a kind that is not known here: if other hosts see it too, it excludes on this host only")
	}
	return ok("%s: its locks are this host's", f.System.kind)
}

// What one process with some locks takes, and is left to those who hold locks already.
const (
	leastBytes, fewBytes = 1 << 20, 16 << 20
	leastFiles, fewFiles = 16, 1024
)

func checkRoom(f *Files) Finding {
	const fix = "make room, in bytes and in files, or use another directory"
	switch s := f.System; {
	case s.err != nil:
		return unknown("", "it cannot be looked at: %v", s.err)
	case s.bytes < leastBytes, s.files < leastFiles:
		return fail(fix, "%s and %d files are free: nobody new gets a lock soon", size(int64(s.bytes)), s.files)
	case s.bytes < fewBytes, s.files < fewFiles:
		return warn(fix, "%s and %d files are free: when nothing is left nobody new gets a lock", size(int64(s.bytes)), s.files)
	}
	return ok("%s are free", size(int64(f.System.bytes)))
}

func checkBoot(f *Files) Finding {
	if f.Boot == "" {
		return ok("this system does not number its boots: leases go by the wall clock, and the end of a process frees its locks without it")
	}
	return ok("%s: locks end with it", f.Boot)
}
