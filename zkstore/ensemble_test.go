package zkstore

import (
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"
)

func TestServerWithTwoNamesIsNotSeparate(t *testing.T) {
	f := newFixture(t)
	_, err := f.raw.Create(f.Root, nil, zk.FlagPersistent, zk.WorldACL(zk.PermAll))
	check(t, err)
	addr := sharedServer()[0]
	s := newStore(t, []string{addr, strings.Replace(addr, "127.0.0.1", "localhost", 1)}, Options{Root: f.Root + "/unused", User: "app", Password: "secret"})
	if separate, err := s.SeparateServers(testContext(t)); len(separate) > 0 || err != nil {
		t.Errorf("SeparateServers = %q, %v; want none", separate, err)
	}
	if left := f.children(f.Root); len(left) > 0 {
		t.Errorf("the nodes %q remain", left)
	}
}
