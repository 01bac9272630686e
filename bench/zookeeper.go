//go:build unix

package main

import (
	"context"
	"fmt"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/zkstore"
)

// Names of the ZooKeeper peers.
const (
	zkLock  = "zk.Lock" // from go-zookeeper
	bareZoo = "create and delete"
)

// Libraries that can wait for a lock come first.
var zooKeeperLibraries = []library{
	{ours, openOnZooKeeper, true},
	{zkLock, openZkLock, true},
	{bareZoo, openBareZoo, false},
}

// onZooKeeper measures single-goroutine clients on one server.
func onZooKeeper(clients int, workload load, libs []library, about ...metric) scenario {
	workload.workers = 1
	return scenario{columns: append(about, waitP50, waitP99, waitMax, fairness, failed), base: zkLock, open: func(s server) ([]contender, error) {
		t, end := servertest.Alone()
		s.atEnd(end)
		s.addr = servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0)
		return s.contenders(libs, clients, workload, load.round)
	}}
}

func openOnZooKeeper(addr string) (locker, error) {
	store, err := zkstore.New([]string{addr}, zkstore.Options{})
	if err != nil {
		return nil, err
	}
	return onStore(store, redlatch.Options{})
}

type zooConn struct{ *zk.Conn }

func connectZoo(addr string) (zooConn, error) {
	conn, _, err := zk.Connect([]string{addr}, ttl, zk.WithLogInfo(false))
	return zooConn{conn}, err
}

type zkLocker struct{ zooConn }

func openZkLock(addr string) (locker, error) {
	conn, err := connectZoo(addr)
	return zkLocker{conn}, err
}

// Lock ignores ctx because the library does not support cancellation.
func (l zkLocker) Lock(_ context.Context, name string) (func() error, error) {
	lock := zk.NewLock(l.Conn, "/recipe/"+name, zk.WorldACL(zk.PermAll))
	return lock.Unlock, lock.Lock()
}

// bareZooLocker is a minimal lock. It does not wait.
type bareZooLocker struct{ zooConn }

func openBareZoo(addr string) (locker, error) {
	conn, err := connectZoo(addr)
	return bareZooLocker{conn}, err
}

func (l bareZooLocker) Lock(_ context.Context, name string) (func() error, error) {
	path := fmt.Sprintf("/bare-%x", name)
	if _, err := l.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll)); err != nil {
		return nil, err
	}
	return func() error { return l.Delete(path, -1) }, nil
}
