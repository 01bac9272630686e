package servecmd

import (
	"net"
	"net/url"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/access"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/admin"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/internal/input"
)

const (
	defaultListen = "127.0.0.1:9746"
	envToken      = "REDLATCH_SERVE_TOKEN"
	minRefresh    = 100 * time.Millisecond
)

const demoActionsHint = "to try pause, resume and break, run " + envToken + "=try-the-dashboard redlatch serve --demo --allow-write"

// options are the flags of serve.
type options struct {
	listen, basePath  string
	hosts             []string
	tokenFile         string
	refresh, longHold time.Duration
	allowWrite, demo  bool

	// Set by resolve.
	token string
	addr  *net.TCPAddr
}

// resolve validates the flags and completes o.
func (o *options) resolve(a *app.App) error {
	o.basePath = strings.TrimRight(o.basePath, "/")
	switch {
	case o.refresh < minRefresh:
		return exit.Usagef("--refresh is too short: use at least %v", minRefresh)
	case o.longHold <= 0:
		return exit.Usagef("--long-hold must be greater than 0")
	case o.demo && (a.StoreFlagSet || a.NamespaceFlag != ""):
		return exit.Usagef("--demo keeps its locks in memory: omit --store and --namespace")
	case o.basePath != "" && !isPlainPath(o.basePath):
		return exit.Usagef("--base-path %q: specify a path such as /redlatch", o.basePath)
	}
	for _, host := range o.hosts {
		if host == "" || strings.ContainsAny(host, ":/* ") {
			return exit.Usagef("--allow-host %q: specify a host name without a scheme, port or wildcard", host)
		}
	}
	if err := o.resolveAddress(); err != nil {
		return err
	}
	if err := o.loadToken(); err != nil {
		return err
	}
	if err := o.requireToken(); err != nil {
		return err
	}
	return o.checkAuditLog(a.AuditLog)
}

// checkAuditLog reports an unwritable log at startup instead of at the first action.
func (o *options) checkAuditLog(path string) error {
	if !o.allowWrite || o.demo {
		return nil
	}
	log, err := admin.OpenAuditLog(path)
	if err == nil {
		log.Close()
	}
	return err
}

// allowedHosts returns the names from --allow-host and --listen.
func (o *options) allowedHosts() []string {
	if host, _, _ := net.SplitHostPort(o.listen); host != "" {
		return append([]string{host}, o.hosts...)
	}
	return o.hosts
}

// isPlainPath reports whether p is absolute and clean, and needs no escaping in a URL.
func isPlainPath(p string) bool {
	return path.IsAbs(p) && path.Clean(p) == p && (&url.URL{Path: p}).EscapedPath() == p
}

// resolveAddress resolves the host once, so that the address that is checked is the one in use.
func (o *options) resolveAddress() error {
	_, port, err := net.SplitHostPort(o.listen)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil {
		return exit.Usagef("--listen %q: specify HOST:PORT, such as %s", o.listen, defaultListen)
	}
	o.addr, err = net.ResolveTCPAddr("tcp", o.listen)
	if err != nil {
		return exit.Unavailablef("--listen: %v", err)
	}
	return nil
}

func (o *options) loadToken() (err error) {
	text, set := os.LookupEnv(envToken)
	source := envToken
	if o.tokenFile != "" {
		source = "--token-file"
		text, err = input.File(o.tokenFile)
		if err != nil {
			return exit.Usagef("%s: %v", source, err)
		}
	} else if !set {
		return nil
	}
	// An empty token is an error, so that a missing secret does not turn authentication off.
	o.token = strings.TrimSpace(text)
	if err := access.CheckToken(o.token); err != nil {
		return exit.Usagef("%s: %v", source, err)
	}
	return nil
}

func (o *options) requireToken() error {
	var f *exit.Error
	switch {
	case o.token != "":
		return nil
	case o.allowWrite:
		f = exit.Usagef("--allow-write requires a token")
	case len(o.hosts) > 0:
		f = exit.Usagef("--allow-host requires a token")
	case !o.addr.IP.IsLoopback():
		f = exit.Usagef("--listen %s accepts other hosts, so it requires a token", o.listen)
	default:
		return nil
	}
	f.Hint = "create one with (umask 077; openssl rand -hex 24 >token) and add --token-file token, or set " + envToken
	if o.demo && o.allowWrite && o.addr.IP.IsLoopback() {
		f.Hint = demoActionsHint
	}
	return f
}
