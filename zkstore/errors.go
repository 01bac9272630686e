package zkstore

import (
	"errors"
	"fmt"
	"strings"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
)

var (
	errClosed       = errors.New("the store is closed")
	errSessionEnded = errors.New("the ZooKeeper session has ended")
	errNoVote       = errors.New("a ZooKeeper ensemble cannot be a member of a quorum")
	errNodeFull     = errors.New("the lock has more claims than fit in a ZooKeeper node: use fewer claims, or shorter notes and labels")
	errConflict     = errors.New("the node has changed since it was read")
)

// fault classifies err. If the Store is disconnected, it adds the reasons, which the client library
// does not report.
func (s *Store) fault(err error) error {
	if _, ok := errors.AsType[*driver.Fault](err); ok || err == nil {
		return err
	}
	kind := driver.Unavailable
	switch {
	case errors.Is(err, zk.ErrNoAuth):
		kind = driver.Denied
		err = fmt.Errorf("%w: no permission for node %s or one under it; check the user and password, or use another root", err, s.o.Root)
	case errors.Is(err, zk.ErrAuthFailed):
		kind = driver.Denied
	case errors.Is(err, errNodeFull):
		kind = driver.Refused
	case errors.Is(err, zk.ErrNoServer):
		err = s.withDialErrors(fmt.Errorf("cannot connect to ZooKeeper at %s", strings.Join(s.servers, ", ")))
	default:
		err = s.withDialErrors(err)
	}
	return &driver.Fault{Kind: kind, Err: err}
}

func (s *Store) withDialErrors(err error) error {
	s.mu.Lock()
	sess := s.session
	s.mu.Unlock()
	if sess == nil {
		return err
	}
	separator := ":"
	for _, cause := range sess.dialer.lastErrors() {
		err = fmt.Errorf("%w%s %w", err, separator, cause)
		separator = ";"
	}
	return err
}
