//go:build unix

package main

import (
	"os"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/memstore"
)

// Clients of the crowd scenario.
const (
	onRedis  = "redlatch on Redis"
	inMemory = "redlatch in memory"
	inFiles  = "redlatch in files"
)

// crowd measures goroutines that all request one lock at the same moment, once each.
func crowd(goroutines int) scenario {
	return scenario{columns: []metric{perTurn, waitP50, waitP99, waitMax, failed}, base: onRedis, open: func(s server) (all []contender, err error) {
		for _, store := range []library{
			{name: onRedis, open: openRedlatch},
			{name: inMemory, open: func(string) (locker, error) { return onStore(memstore.New(), redlatch.Options{}) }},
			{name: inFiles, open: func(string) (locker, error) { return openFiles() }},
		} {
			one, err := store.connect(s, 1)
			if err != nil {
				return nil, err
			}
			crowd := load{lockers: one, workers: goroutines, name: "one", once: true}
			all = append(all, contender{store.name, crowd.round})
		}
		return all, nil
	}}
}

func openFiles() (locker, error) {
	dir, err := os.MkdirTemp("", "redlatch")
	if err != nil {
		return nil, err
	}
	store, err := filestore.New(dir, filestore.Options{})
	if err != nil {
		os.RemoveAll(dir)
		return nil, err
	}
	return onStore(store, redlatch.Options{}, directory(dir))
}

// A directory is removed when it is closed.
type directory string

func (d directory) Close() error { return os.RemoveAll(string(d)) }
