//go:build unix

package main

import (
	"context"
	"fmt"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

const etcdMutex = "concurrency.Mutex" // from etcd's client library

// onEtcd measures single-goroutine clients on a one-member cluster, under load from the given
// number of unrelated writers.
func onEtcd(clients, writers int, workload load, about ...metric) scenario {
	workload.workers = 1 // Mutexes that share a session do not exclude each other.
	return scenario{columns: append(about, waitP50, waitP99, waitMax, fairness, failed), base: etcdMutex, open: func(s server) ([]contender, error) {
		t, end := servertest.Alone()
		s.atEnd(end)
		s.addr = servertest.Etcd(t, servertest.EtcdConfig{}).Members[0].Addr()
		if err := s.writeToEtcd(writers); err != nil {
			return nil, err
		}
		return s.contenders([]library{{ours, openOnEtcd, true}, {etcdMutex, openEtcdMutex, true}}, clients, workload, load.round)
	}}
}

// writeToEtcd generates background writes until the scenario ends.
func (s server) writeToEtcd(writers int) error {
	client, err := etcdClient(s.addr)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	var work sync.WaitGroup
	for i := range writers {
		work.Go(func() {
			for ctx.Err() == nil {
				_, _ = client.Put(ctx, fmt.Sprint("other/", i), "") // A failed write only reduces the load.
			}
		})
	}
	s.atEnd(func() {
		stop()
		work.Wait()
		_ = client.Close()
	})
	return nil
}

func etcdClient(addr string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
}

func openOnEtcd(addr string) (locker, error) {
	client, err := etcdClient(addr)
	if err != nil {
		return nil, err
	}
	return onStore(etcdstore.New(client, etcdstore.Options{}), redlatch.Options{}, client)
}

type etcdMutexLocker struct {
	client  *clientv3.Client
	session *concurrency.Session
}

func openEtcdMutex(addr string) (locker, error) {
	client, err := etcdClient(addr)
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(int(ttl.Seconds())))
	if err != nil {
		_ = client.Close()
		return nil, err
	}
	return &etcdMutexLocker{client, session}, nil
}

func (l *etcdMutexLocker) Lock(ctx context.Context, name string) (func() error, error) {
	mutex := concurrency.NewMutex(l.session, "mutex/"+name)
	if err := mutex.Lock(ctx); err != nil {
		return nil, err
	}
	return func() error { return mutex.Unlock(context.Background()) }, nil
}

func (l *etcdMutexLocker) Close() {
	_ = l.session.Close() // Remaining locks disappear with the server.
	_ = l.client.Close()
}
