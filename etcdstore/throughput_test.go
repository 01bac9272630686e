package etcdstore

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// A slowMember simulates a member that confirms every renewal after a delay.
type slowMember struct {
	pb.KVClient
	pb.LeaseClient
	roundTrip  time.Duration    // between the client and the member
	forwarding time.Duration    // for each keep-alive of a stream in turn
	leases     map[string]int64 // by liveness key
}

func (m *slowMember) Txn(ctx context.Context, req *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{RaftTerm: 1}}
	for _, op := range req.Success {
		found := &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Lease: m.leases[string(op.GetRequestRange().Key)]}}}
		resp.Responses = append(resp.Responses, &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: found}})
	}
	elapsed.Pause(ctx, m.roundTrip+m.forwarding)
	return resp, ctx.Err()
}

func (m *slowMember) LeaseKeepAlive(context.Context, ...grpc.CallOption) (pb.Lease_LeaseKeepAliveClient, error) {
	return &slowStream{member: m}, nil
}

type slowStream struct {
	grpc.ClientStream
	member  *slowMember
	pending []int64
	sent    time.Time
}

func (s *slowStream) Send(req *pb.LeaseKeepAliveRequest) error {
	s.pending, s.sent = append(s.pending, req.ID), time.Now()
	return nil
}

func (s *slowStream) Recv() (*pb.LeaseKeepAliveResponse, error) {
	time.Sleep(max(s.member.roundTrip-time.Since(s.sent), 0) + s.member.forwarding)
	id := s.pending[0]
	s.pending = s.pending[1:]
	return memberResponse(id), nil
}

func TestRenewalThroughput(t *testing.T) {
	for name, tc := range map[string]struct {
		member slowMember
		want   int // of 1,000 renewals in one second
	}{
		"slow responses":   {slowMember{roundTrip: 300 * time.Millisecond}, 1000},
		"distant follower": {slowMember{forwarding: 30 * time.Millisecond}, 300},
	} {
		synctest.Test(t, func(t *testing.T) {
			member := &tc.member
			member.leases = make(map[string]int64)
			s := New(&clientv3.Client{KV: clientv3.NewKVFromKVClient(member, nil)}, Options{})
			defer s.Close()
			s.keepAlives.client = member
			s.keepAlives.probed.Store(true)
			refs := make([]driver.Ref, 1000)
			for i := range refs {
				refs[i] = driver.Ref{Name: strconv.Itoa(i), Token: lease.Token{ID: lease.NewID()}, TTL: time.Hour}
				c := claimState{keys: s.keyspace(refs[i].Name), standing: lease.Standing{State: lease.Held}, sent: elapsed.Now()}
				c.token = refs[i].Token
				c.record = record{TTL: time.Hour, Granted: 1, Lease: clientv3.LeaseID(100 + i), Retention: clientv3.LeaseID(1 + i%10)}
				member.leases[c.keys.alive(c.token)] = int64(c.Lease)
				s.track(c)
			}
			s.Renew(t.Context(), refs) // opens the streams and measures them
			time.Sleep(10 * time.Second)

			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			renewed := 0
			for _, out := range s.Renew(ctx, refs) {
				if out.State == lease.Held {
					renewed++
				}
			}
			if renewed < tc.want {
				t.Errorf("%s: renewed %d claims, want at least %d", name, renewed, tc.want)
			}
		})
	}
}
