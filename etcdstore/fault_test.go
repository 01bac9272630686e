package etcdstore

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The server may observe a deadline before the client does.
func TestServerSideContextErrors(t *testing.T) {
	for err, want := range map[error]error{
		status.Error(codes.Unknown, "context deadline exceeded"): context.DeadlineExceeded,
		status.Error(codes.DeadlineExceeded, "late"):             context.DeadlineExceeded,
		status.Error(codes.Unknown, "context canceled"):          context.Canceled,
		status.Error(codes.Canceled, "gone"):                     context.Canceled,
	} {
		if got := new(Store).classify(t.Context(), err); !errors.Is(got, want) {
			t.Errorf("%v becomes %v, want %v", err, got, want)
		}
	}
}
