package zkstore

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"
	"unicode"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/record"
)

// Options configures a Store. The zero value selects the defaults.
type Options struct {
	// Root is the node under which all data is kept. Programs that share locks must use the same
	// root. The default is /redlatch.
	Root string

	// Session is the session timeout to request: how long the servers keep the locks of an
	// unreachable process. The longest TTL is two Ticks less. By default, servers grant at most
	// 20 ticks. The default is 34s.
	Session time.Duration

	// Tick is the servers' tickTime. A value below the real one is unsafe. The default is 2s.
	Tick time.Duration

	// User and Password authenticate with the digest scheme. If User is set, the nodes that the
	// Store creates from Root down are accessible only to that user.
	User, Password string

	// TLS, if not nil, enables TLS for servers with a secureClientPort. Unless it has a ServerName,
	// each certificate is verified against the host that was passed to New.
	TLS *tls.Config

	// Credentials, if not nil, replaces Password and TLS. It is called for each connection attempt.
	Credentials CredentialSource
}

// A CredentialSource provides secrets that may be rotated while a Store is open. It must be safe
// for concurrent use.
type CredentialSource interface {
	// Credentials returns the password of [Options].User and the TLS configuration, which is nil
	// for plaintext. An error fails the connection attempt.
	Credentials() (password string, config *tls.Config, err error)
}

const defaultRoot = "/redlatch"

// The directories under the root. Each session has an ephemeral node in the last three.
const (
	namesDir = "/names" // one node per lock
	aliveDir = "/alive" // watched by other sessions to detect expiry
	beatDir  = "/beat"  // written by the session as a heartbeat
	wakeDir  = "/wake"  // written by other sessions to deliver notifications
)

// Path returns the path of the node that stores the named lock.
func (o Options) Path(name string) string {
	return cmp.Or(o.Root, defaultRoot) + namesDir + "/" + record.FileName(name)
}

var errNoUser = errors.New("a password without a user: specify both or neither")

func (o Options) validate() error {
	switch {
	case !strings.HasPrefix(o.Root, "/") || o.Root == "/" || path.Clean(o.Root) != o.Root || strings.ContainsFunc(o.Root, unicode.IsControl):
		return fmt.Errorf("invalid root %q: use a path such as /locks or /team/locks", o.Root)
	case o.Tick < 0:
		return fmt.Errorf("tick %v is negative: use the servers' tickTime", o.Tick)
	case o.Session <= 2*o.Tick:
		return fmt.Errorf("session %v is too short: use more than two ticks of %v", o.Session, o.Tick)
	case o.User == "" && o.Password != "":
		return errNoUser
	case strings.Contains(o.User, ":"):
		return errors.New("the user name contains a colon, which ZooKeeper's digest scheme does not allow")
	}
	return nil
}

// credentials returns the current password and TLS configuration.
func (o Options) credentials() (string, *tls.Config, error) {
	if o.Credentials == nil {
		return o.Password, o.TLS, nil
	}
	password, config, err := o.Credentials.Credentials()
	if err == nil && o.User == "" && password != "" {
		err = &driver.Fault{Kind: driver.Refused, Err: errNoUser}
	}
	return password, config, err
}
