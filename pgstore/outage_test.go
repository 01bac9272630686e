package pgstore

import (
	"crypto/x509"
	"errors"
	"io"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/redlatch/redlatch/driver"
)

func TestOnlyRecognizedErrorsAreOutages(t *testing.T) {
	server := func(code, message string) error { return &pgconn.PgError{Code: code, Message: message} }
	for want, errs := range map[bool][]error{
		true: {
			server("57P01", "terminating connection"), server("57P03", "the database system is starting up"), server("08006", "connection failure"),
			server(tooMany, "too many clients"), server(readOnly, "read-only transaction"), server("55P03", "lock timeout"),
			server(protocol, "query_wait_timeout"), server(protocol, "server conn crashed?"), server(protocol, "pgbouncer cannot connect to server"),
			io.ErrUnexpectedEOF, errConnLost, errUnreplicated, pgconn.ErrConnClosed, pgconn.ErrReadOnlyConnection,
		},
		false: {
			server("P0001", "raised by a trigger"), server("0A000", "not supported"), server("42883", "no such function"),
			server(protocol, "invalid message format"), server(unknownStatement, "no such statement"),
			errGuarded, x509.UnknownAuthorityError{}, errors.New("server refused TLS connection"),
		},
	} {
		for _, err := range errs {
			if f, _ := errors.AsType[*driver.Fault](new(Store).fault(t.Context(), err)); f.Kind != driver.Unavailable || driver.Outage(f) != want {
				t.Errorf("%v: kind %d, outage %v; want Unavailable, outage %v", err, f.Kind, driver.Outage(f), want)
			}
		}
	}
}
