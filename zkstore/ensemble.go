package zkstore

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/lease"
)

// SeparateServers returns the servers that do not share their data with the one that the Store is
// connected to. If there are any, a lock can have two holders. The error describes the servers that
// could not be checked, and does not invalidate the list.
//
// An ensemble has no ID, so SeparateServers creates an ephemeral node and looks for it on each
// server. It does not create Root.
func (s *Store) SeparateServers(ctx context.Context) ([]string, error) {
	probe, err := call(ctx, s, func(sess *session) (string, error) { return sess.createProbe(s.o.Root + wakeDir) })
	if err != nil {
		return nil, err
	}
	defer s.deleteProbe(ctx, probe)
	separate, errs := make([]string, len(s.servers)), make([]error, len(s.servers))
	forEach(s.servers, func(i int, server string) {
		switch lacks, err := s.serverLacks(ctx, server, probe); {
		case err != nil:
			errs[i] = fmt.Errorf("%s: %w", server, err)
		case lacks:
			separate[i] = server
		}
	})
	return slices.DeleteFunc(separate, func(server string) bool { return server == "" }), errors.Join(errs...)
}

// createProbe creates an ephemeral node in dir, or else in its nearest ancestor that exists.
func (s *session) createProbe(dir string) (string, error) {
	probe, err := s.conn.Create(path.Join(dir, "redlatch-probe-"+lease.NewID()), nil, zk.FlagEphemeral, s.acl())
	if errors.Is(err, zk.ErrNoNode) && dir != "/" {
		return s.createProbe(path.Dir(dir))
	}
	return probe, err
}

// deleteProbe ignores errors, because the end of the session also deletes the node.
func (s *Store) deleteProbe(ctx context.Context, probe string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lease.CallTimeout)
	defer cancel()
	_, _ = call(ctx, s, func(sess *session) (struct{}, error) { return struct{}{}, sess.conn.Delete(probe, -1) })
}

// serverLacks reports whether server lacks an ephemeral node that the Store still has.
func (s *Store) serverLacks(ctx context.Context, server, probe string) (bool, error) {
	other, err := New([]string{server}, s.o)
	if err != nil {
		return false, err
	}
	defer other.Close()
	if found, err := other.hasNode(ctx, probe); found || err != nil {
		return false, err
	}
	remains, err := s.hasNode(ctx, probe)
	if err == nil && !remains {
		return false, errSessionEnded
	}
	return remains, err
}

func (s *Store) hasNode(ctx context.Context, node string) (bool, error) {
	return call(ctx, s, func(sess *session) (bool, error) {
		if _, err := sess.conn.Sync(node); err != nil {
			return false, err
		}
		found, _, err := sess.conn.Exists(node)
		return found, err
	})
}
