package etcdstore

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// slowLogin is a lease client whose streams take a while to open.
type slowLogin struct {
	pb.LeaseClient
	delay time.Duration
	opens atomic.Int64
}

func (c *slowLogin) LeaseKeepAlive(ctx context.Context, _ ...grpc.CallOption) (pb.Lease_LeaseKeepAliveClient, error) {
	c.opens.Add(1)
	select {
	case <-time.After(c.delay):
		return ackStream{}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type ackStream struct{ grpc.ClientStream }

func (ackStream) Send(*pb.LeaseKeepAliveRequest) error { return nil }
func (ackStream) Recv() (*pb.LeaseKeepAliveResponse, error) {
	return &pb.LeaseKeepAliveResponse{ID: 1, TTL: 1}, nil
}

func TestSlowLoginIsNotMultiplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := newTaskGroup()
		defer tasks.close()
		client := &slowLogin{delay: streamTimeout + time.Second}
		pool := newStreamPool(tasks, client)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		err := parallel(maxStreams, func(int) error {
			_, err := pool.send(ctx, []clientv3.LeaseID{1})
			return err
		})
		if opens := client.opens.Load(); err != nil || opens > maxStreams/2 {
			t.Errorf("%d logins, error %v", opens, err)
		}
	})
}
