//go:build unix

package torture

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/verify/history"
)

// files is a directory on this host. There is no service to break: what goes wrong are the
// processes, which are killed and stopped also while they have the kernel's locks.
type files struct {
	run   *run
	dir   string
	store *filestore.Store
}

func startFiles(_ context.Context, r *run) (topology, error) {
	f := &files{run: r, dir: filepath.Join(r.dir, "locks")}
	var err error
	f.store, err = filestore.New(f.dir, filestore.Options{})
	return f, err
}

func openFiles(p Place) (driver.Store, func() error, error) {
	store, err := filestore.New(p.At, filestore.Options{})
	if err != nil {
		return nil, nil, err
	}
	return p.Broken.wrap(store, nil), store.Close, nil
}

func (f *files) place(int) Place    { return Place{Topology: "files", At: f.dir} }
func (f *files) nemeses() []Nemesis { return nil }
func (f *files) close()             { _ = f.store.Close() }

func (f *files) owners(names []string) ([]string, error) {
	return ownersOf(f.store, names, time.Second)
}

// held is how long a move of others may have a file's lock: more of it means that they do
// not run.
const held = 50 * time.Millisecond

// watch writes down when a name's file is locked by a process that does not run. The kernel
// keeps that lock until it goes on, or dies, and everybody waits; a lease does not help.
func (f *files) watch(ctx context.Context) {
	var work sync.WaitGroup
	for _, name := range f.run.allNames() {
		work.Go(func() {
			for pause(ctx, 2*held) {
				before := history.Now()
				// The hold with that ticket is nobody's: nothing is changed.
				if _, err := f.store.Leave(ctx, name, lease.NewID(), 1, lease.Seal{}); err != nil {
					continue // ctx has ended, or the judgement is about to say what is wrong
				}
				if after := history.Now(); time.Duration(after-before) > held {
					f.run.log.Add(history.Record{Kind: history.Broke, Name: name, At: before, Note: "a process that does not run has the file's lock"})
					f.run.log.Add(history.Record{Kind: history.Healed, Name: name, At: after})
				}
			}
		})
	}
	work.Wait()
}
