//go:build unix && nomysql

package profile

import (
	"crypto/tls"
	"errors"
)

func newMySQL() Profile { return nil }

func connectMySQL(Endpoint, *tls.Config) (*Client, error) {
	return nil, errors.New("this release has no MySQL store")
}
