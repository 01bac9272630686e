package zkstore

import (
	"cmp"
	"errors"
	"strings"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// A node's version restarts at 0 when the node is deleted and recreated, so comparing versions is
// not enough:
//
//	P reads the idle node at version 1; its write is delayed
//	a sweep deletes the node
//	Q recreates it and acquires the lock; the version reaches 1 again
//	P's write arrives and overwrites Q's claim
//
// Each node therefore has a marker: a child with a random name that is never reused. ZooKeeper does
// not delete a node that has children. If a marker existed when the node was read and still exists
// at commit, the node is the same one. Every update and every deletion checks this.

const markerPrefix = "marker-"

func markerPath(path, marker string) string { return path + "/" + markerPrefix + marker }

// create creates an empty node with a marker and caches it. Adding the first claim in the same
// transaction would be unsafe: if that were delayed, a node with higher fences could have been
// created and deleted in the meantime.
func (s *session) create(path, name string) error {
	n := &node{Record: record.New(name, 0), marker: lease.NewID()}
	n.Queue.Now = s.clock.at(elapsed.Now())
	data := n.withHeader(n.encode(false))
	responses, err := s.conn.Multi(
		&zk.CreateRequest{Path: path, Acl: s.acl()},
		&zk.SetDataRequest{Path: path, Data: data, Version: -1}, // unlike Create, this returns the commit time
		&zk.CreateRequest{Path: markerPath(path, n.marker), Acl: s.acl()})
	switch {
	case errors.Is(err, zk.ErrNodeExists):
		return errConflict
	case errors.Is(err, zk.ErrNoNode):
		return cmp.Or(s.createDirs(), errConflict)
	case err == nil:
		s.cache.put(path, snapshot{data, responses[1].Stat})
	}
	return err
}

// markers returns the node's markers, and adds one if there is none. There can be several if
// sessions do this concurrently. They protect only reads that start after the call.
func (s *session) markers(path string) ([]string, error) {
	children, _, err := s.conn.Children(path)
	var markers []string
	for _, child := range children {
		if marker, ok := strings.CutPrefix(child, markerPrefix); ok && record.ValidStore(marker) {
			markers = append(markers, marker)
		}
	}
	if err == nil && len(markers) == 0 {
		markers = []string{lease.NewID()}
		_, err = s.conn.Create(markerPath(path, markers[0]), nil, zk.FlagPersistent, s.acl())
	}
	if errors.Is(err, zk.ErrNoNode) {
		return nil, errConflict
	}
	return markers, err
}
