package zkstore

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
)

func TestOnlyRecognizedErrorsAreOutages(t *testing.T) {
	for want, errs := range map[bool][]error{
		true: {
			zk.ErrNoServer, zk.ErrConnectionClosed, zk.ErrSessionExpired, errSessionEnded, context.DeadlineExceeded, errors.New("unknown error: -127"),
		},
		false: {
			zk.ErrBadArguments, zk.ErrInvalidACL, zk.ErrNoChildrenForEphemerals, errors.New("unknown error: -125"),
		},
	} {
		for _, err := range errs {
			if f, _ := errors.AsType[*driver.Fault](new(Store).fault(err)); f.Kind != driver.Unavailable || driver.Outage(f) != want {
				t.Errorf("%v: kind %d, outage %v; want Unavailable, outage %v", err, f.Kind, driver.Outage(f), want)
			}
		}
	}
}

// The client reports only that it has no connection, whatever the reason.
func TestRejectedHandshakeIsNoOutage(t *testing.T) {
	for cause, want := range map[error]bool{io.EOF: true, x509.UnknownAuthorityError{}: false} {
		failures := map[string]dialFailure{"a:2181": {err: handshakeError("TLS", "a:2181", cause)}}
		s := &Store{session: &session{dialer: dialer{failures: failures}}}
		for _, err := range []error{zk.ErrNoServer, context.DeadlineExceeded} {
			if err := s.fault(err); driver.Outage(err) != want {
				t.Errorf("%v: outage %v, want %v", err, !want, want)
			}
		}
	}
}

func TestRejectionNamesItsCause(t *testing.T) {
	for code, want := range map[string]string{"-120": "localSessionsUpgradingEnabled=true", "-125": "quota"} {
		cause := errors.New("unknown error: " + code)
		err := new(Store).fault(fmt.Errorf("create a node: %w", cause))
		if !strings.Contains(err.Error(), want) || !errors.Is(err, cause) || driver.Outage(err) {
			t.Errorf("code %s: %v, outage %v; want %q and no outage", code, err, driver.Outage(err), want)
		}
	}
}
