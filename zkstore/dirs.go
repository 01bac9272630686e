package zkstore

import (
	"errors"
	"fmt"
	"path"

	"github.com/go-zookeeper/zk"
)

// acl returns the ACL for the root and the nodes under it.
func (s *session) acl() []zk.ACL {
	if s.o.User == "" {
		return zk.WorldACL(zk.PermAll)
	}
	return zk.DigestACL(zk.PermAll, s.o.User, *s.sentPassword.Load())
}

func (s *session) createDirs() error {
	for _, dir := range []string{namesDir, aliveDir, beatDir, wakeDir} {
		if err := s.createDir(s.o.Root + dir); err != nil {
			return err
		}
	}
	return nil
}

// createDir creates dir and any missing ancestors. It works upward, so it needs no permissions
// above the deepest node that exists.
func (s *session) createDir(dir string) error {
	_, err := s.conn.Create(dir, nil, zk.FlagPersistent, s.dirACL(dir))
	if errors.Is(err, zk.ErrNoNode) {
		if err := s.createDir(path.Dir(dir)); err != nil {
			return err
		}
		_, err = s.conn.Create(dir, nil, zk.FlagPersistent, s.dirACL(dir))
	}
	if err != nil && !errors.Is(err, zk.ErrNodeExists) {
		return fmt.Errorf("create node %s: %w", dir, err)
	}
	return nil
}

// dirACL returns the ACL for a new directory. An ancestor of the root keeps its parent's public
// permissions to read and create, so that the user of /locks/a does not lock out that of /locks/b.
func (s *session) dirACL(dir string) []zk.ACL {
	acl := s.acl()
	if s.o.User == "" || len(dir) >= len(s.o.Root) {
		return acl
	}
	parent, _, _ := s.conn.GetACL(path.Dir(dir)) // if the ACL is unreadable, dir stays private
	for _, entry := range parent {
		entry.Perms &= zk.PermRead | zk.PermCreate
		if entry.Scheme == "world" && entry.Perms != 0 {
			acl = append(acl, entry)
		}
	}
	return acl
}

// checkCreate reports whether createDir has the permission that it needs. It creates dir twice in
// one transaction, which therefore never commits.
func (s *session) checkCreate(dir string) error {
	create := &zk.CreateRequest{Path: dir, Acl: s.dirACL(dir)}
	_, err := s.conn.Multi(create, create)
	if errors.Is(err, zk.ErrNoNode) {
		return s.checkCreate(path.Dir(dir))
	}
	if err != nil && !errors.Is(err, zk.ErrNodeExists) {
		return fmt.Errorf("create node %s: %w", dir, err)
	}
	return nil
}
