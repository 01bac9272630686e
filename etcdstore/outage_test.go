package etcdstore

import (
	"errors"
	"io"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/redlatch/redlatch/driver"
)

func TestOnlyRecognizedErrorsAreOutages(t *testing.T) {
	for want, errs := range map[bool][]error{
		true: {
			rpctypes.ErrGRPCNoLeader, rpctypes.ErrTimeout, rpctypes.ErrGRPCRequestTooManyRequests, rpctypes.ErrGRPCNotLeader, rpctypes.ErrGRPCNoSpace, io.EOF,
			status.Error(codes.Unavailable, "dial tcp: lookup etcd-tls: no such host"), status.Error(codes.Unknown, "raft proposal dropped"),
		},
		false: {
			rpctypes.ErrGRPCLeaseTTLTooLarge, status.Error(codes.Unimplemented, "unknown service"), status.Error(codes.Unknown, "unknown"),
			status.Error(codes.Unavailable, "authentication handshake failed: tls: failed to verify certificate: x509: certificate has expired"),
			status.Error(codes.Unavailable, "error reading server preface: remote error: tls: bad certificate"),
		},
	} {
		for _, err := range errs {
			if f, _ := errors.AsType[*driver.Fault](new(Store).classify(t.Context(), err)); f.Kind != driver.Unavailable || driver.Outage(f) != want {
				t.Errorf("%v: kind %d, outage %v; want Unavailable, outage %v", err, f.Kind, driver.Outage(f), want)
			}
		}
	}
}
