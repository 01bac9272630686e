package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"strings"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/storeurl"
)

// Passwords and certificates can be rotated while a job runs, so every store calls the functions
// in this file for each new connection. They are safe for concurrent use.

// checkCredentials reads the URL's credentials once, so that a missing or malformed file is
// reported as a usage error instead of a connection failure.
func (a *app) checkCredentials(u storeurl.URL) error {
	if _, err := a.password(u); err != nil {
		return err
	}
	if _, err := a.readSecret(u.SentinelPassword); err != nil {
		return err
	}
	if _, err := tlsConfig(u); err != nil {
		return usage("the store's URL: %v", err)
	}
	return nil
}

// password returns the URL's current password.
func (a *app) password(u storeurl.URL) (string, error) { return a.readSecret(u.Password) }

// readSecret reads a password and redacts it from all later messages.
func (a *app) readSecret(read func() (string, error)) (string, error) {
	password, err := read()
	if err != nil {
		return "", usage("the store's URL: %v", err)
	}
	a.hidePassword(password)
	return password, nil
}

// tlsConfig returns the URL's current TLS configuration, or nil if it does not use TLS.
func tlsConfig(u storeurl.URL) (*tls.Config, error) {
	if !u.TLS {
		return nil, nil
	}
	config := &tls.Config{InsecureSkipVerify: u.SkipVerify, MinVersion: tls.VersionTLS12}
	if len(u.Hosts) == 0 || u.Kind == storeurl.Redlock { // otherwise the dialer sets it for each host
		config.ServerName = hostOf(u.Addr)
	}
	if u.CA != "" {
		pem, err := u.ReadTLSFile(u.CA)
		if err != nil {
			return nil, fmt.Errorf("tls_ca: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(pem)) {
			return nil, fmt.Errorf("tls_ca: there is no certificate in %s", u.CA)
		}
	}
	if u.Cert != "" {
		cert, err := u.ReadTLSFile(u.Cert)
		if err != nil {
			return nil, fmt.Errorf("tls_cert: %w", err)
		}
		key, err := u.ReadTLSFile(u.Key)
		if err != nil {
			return nil, fmt.Errorf("tls_key: %w", err)
		}
		pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
		if err != nil {
			return nil, fmt.Errorf("tls_cert, tls_key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// hostOf returns the name that the certificate of the server at addr must match.
func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr // a socket path
	}
	host, _, _ = strings.Cut(host, "%") // certificates do not contain IPv6 zones
	return host
}
