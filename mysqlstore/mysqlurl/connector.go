package mysqlurl

import (
	"cmp"
	"context"
	"crypto/tls"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

// connectTimeout covers the login too. The driver's own timeout ends with the dial.
const connectTimeout = lease.CallTimeout

// A connector reads the password and the TLS files again for each connection.
type connector struct {
	url   storeurl.URL
	hooks opener.Options
}

func (*connector) Driver() sqldriver.Driver { return mysql.MySQLDriver{} }

func (c *connector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.url.DialTimeout, connectTimeout))
	defer cancel()
	var h handshake
	config, err := c.config()
	if err != nil {
		return nil, err
	}
	h.watch(config)
	inner, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	conn, err := inner.Connect(ctx)
	if err != nil && ctx.Err() == nil {
		err = h.fault(opener.WithCAAdvice(err))
	}
	return conn, err
}

func (c *connector) config() (*mysql.Config, error) {
	u, config := c.url, mysql.NewConfig()
	config.Net, config.Addr, config.User, config.DBName = "tcp", u.Addr, u.User, u.Database
	config.AllowFallbackToPlaintext = u.OptionalTLS
	config.AllowCleartextPasswords, config.AllowNativePasswords = u.CleartextPassword, !u.NoNativePassword
	config.Params = map[string]string{"autocommit": "1", "completion_type": "NO_CHAIN"} // the store refuses other values
	var passwordErr, tlsErr error
	config.Passwd, passwordErr = c.hooks.ReadPassword(u.Password)
	config.TLS, tlsErr = u.TLSConfig()
	if u.Socket {
		config.Net = "unix"
		if config.TLS != nil {
			config.TLS.ServerName = "localhost"
		}
	}
	return config, cmp.Or(passwordErr, tlsErr)
}

// A handshake finds the cause of a failed connection attempt. The driver logs an I/O error and
// returns only ErrInvalidConn, so a handshake is also the connection's logger, and prints nothing.
type handshake struct {
	logged    atomic.Pointer[error]
	encrypted atomic.Bool // the server has presented its certificate
}

func (h *handshake) watch(config *mysql.Config) {
	config.Logger = h
	if config.TLS == nil {
		return
	}
	verify := config.TLS.VerifyConnection
	config.TLS.VerifyConnection = func(state tls.ConnectionState) error {
		h.encrypted.Store(true)
		if verify != nil {
			return verify(state)
		}
		return nil
	}
}

// Print implements mysql.Logger.
func (h *handshake) Print(values ...any) {
	for _, v := range values {
		if err, ok := v.(error); ok {
			h.logged.CompareAndSwap(nil, &err)
		}
	}
}

// fault classifies err, unless the store can. A connection that ends during or after the TLS
// handshake is not an outage, because servers also reject a certificate or a TLS version that way.
func (h *handshake) fault(err error) error {
	closed := errors.Is(err, mysql.ErrInvalidConn)
	if cause := h.logged.Load(); closed && cause != nil {
		err = fmt.Errorf("the connection was closed before the login: %w", *cause)
	}
	_, fromServer := errors.AsType[*mysql.MySQLError](err)
	network, isNetwork := errors.AsType[*net.OpError](err)
	switch {
	case fromServer, isNetwork && network.Op == "dial", closed && !h.encrypted.Load():
		return err
	case errors.Is(err, mysql.ErrNoTLS):
		return &driver.Fault{Kind: driver.Refused, Err: err}
	case opener.IsTLSAlert(err), errors.Is(err, mysql.ErrCleartextPassword), errors.Is(err, mysql.ErrNativePassword),
		errors.Is(err, mysql.ErrOldPassword), errors.Is(err, mysql.ErrUnknownPlugin):
		return &driver.Fault{Kind: driver.Denied, Err: err}
	}
	return &driver.Fault{Kind: driver.Unavailable, Err: err, Unrecognized: true}
}
