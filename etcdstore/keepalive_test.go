package etcdstore

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/redlatch/redlatch/internal/batch"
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
		return &slowStream{member: &slowMember{}}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// memberResponse is a member's response in term 1 to a keep-alive for a lease of an hour.
func memberResponse(id int64) *pb.LeaseKeepAliveResponse {
	resp := &pb.LeaseKeepAliveResponse{Header: &pb.ResponseHeader{RaftTerm: 1}, ID: id}
	if id != absentLease {
		resp.TTL = int64(time.Hour / time.Second)
	}
	return resp
}

func TestSlowLoginIsNotMultiplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := batch.NewTasks()
		defer tasks.Close()
		client := &slowLogin{delay: streamTimeout + time.Second}
		pool := newStreamPool(tasks, client)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		err := batch.Parallel(maxStreams, func(int) error {
			_, err := pool.send(ctx, []clientv3.LeaseID{1})
			return err
		})
		if opens := client.opens.Load(); err != nil || opens > maxStreams/2 {
			t.Errorf("%d logins, error %v", opens, err)
		}
	})
}

// scriptedServer is a lease client whose streams give the same responses to any requests.
type scriptedServer struct {
	pb.LeaseClient
	responses []*pb.LeaseKeepAliveResponse
	opens     atomic.Int64
}

func (s *scriptedServer) LeaseKeepAlive(context.Context, ...grpc.CallOption) (pb.Lease_LeaseKeepAliveClient, error) {
	s.opens.Add(1)
	return &scriptedStream{responses: s.responses}, nil
}

type scriptedStream struct {
	grpc.ClientStream
	responses []*pb.LeaseKeepAliveResponse
}

func (*scriptedStream) Send(*pb.LeaseKeepAliveRequest) error { return nil }

func (s *scriptedStream) Recv() (*pb.LeaseKeepAliveResponse, error) {
	if len(s.responses) == 0 {
		return nil, io.EOF
	}
	resp := s.responses[0]
	s.responses = s.responses[1:]
	return resp, nil
}

func TestProxyAcknowledgesNoLease(t *testing.T) {
	absent := &pb.LeaseKeepAliveResponse{ID: absentLease, TTL: -1}
	for name, responses := range map[string][]*pb.LeaseKeepAliveResponse{
		"in order":       {absent, memberResponse(1)},
		"out of order":   {memberResponse(1), absent},
		"expiring lease": {{ID: 2}, memberResponse(1)},
	} {
		synctest.Test(t, func(t *testing.T) {
			tasks := batch.NewTasks()
			defer tasks.Close()
			server := &scriptedServer{responses: responses}
			pool := newStreamPool(tasks, server)
			for range 2 {
				if acks, err := pool.send(t.Context(), []clientv3.LeaseID{1}); err != nil || len(acks) > 0 {
					t.Errorf("%s: got %v, %v, want neither an acknowledgment nor an error", name, acks, err)
				}
			}
			if opens := server.opens.Load(); opens != 1 {
				t.Errorf("%s: %d streams, want 1", name, opens)
			}
		})
	}
}

func TestSlowMemberIsNotMistakenForTheProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := batch.NewTasks()
		defer tasks.Close()
		pool := newStreamPool(tasks, &slowMember{forwarding: time.Second})
		leases := claimLeases{grant{id: 1, ttl: time.Hour}, 2}
		for range 5 {
			acks, err := pool.send(t.Context(), []clientv3.LeaseID{leases.id, leases.retention})
			if err != nil || !acks.renewed(leases, 1) {
				t.Errorf("got %v, %v, want both leases renewed", acks, err)
			}
		}
	})
}
