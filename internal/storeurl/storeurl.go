// Package storeurl reads the URLs that say where the locks are kept, such as
// redis://user:password@redis-1:6379/0 or file:/var/lock/jobs. It opens nothing.
//
// It does its own splitting. net/url takes a list of hosts apart in the wrong places,
// and its errors print parts of passwords: parse "redis://user:s3cr/et@h": invalid
// port ":s3cr" after host. No error of this package quotes anything that may be part
// of a password: nothing of a user, a host, a path or a value, only schemes, and
// names of parameters that look like names.
package storeurl

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/input"
)

// Kind is what sort of store a URL names.
type Kind uint8

const (
	Redis     Kind = iota // one server
	Sentinel              // one server, that sentinels choose
	Cluster               // a Redis Cluster
	Redlock               // several, independent ones
	File                  // a directory on this host
	Mem                   // this process
	Etcd                  // a cluster of it
	ZooKeeper             // an ensemble
	Postgres              // a database
)

// URL says where locks are kept. Printing one never shows the password.
type URL struct {
	Kind   Kind
	Scheme string // as written

	// Of a server.
	Addr        string   // host:port, or a socket's path
	Hosts       []string // where there are several: each server's host:port, and Addr has all of them
	Socket      bool
	TLS         bool
	User        string
	DB          int
	DialTimeout time.Duration // 0: the client's own
	CA          string        // files
	Cert, Key   string
	SkipVerify  bool
	readTLSFile func(path string) (string, error)
	password    secret
	loneUser    bool // the URL of a Redis has one word before its '@', and others take that for a password

	Plain bool // no scripts

	// Replicas is how many replicas are waited for; -1: all.
	Replicas int

	// Of Sentinel: the name of what is watched, and who asks the sentinels.
	Service          string
	SentinelUser     string
	sentinelPassword secret

	Prefix      string // of the keys
	HasPrefix   bool   // it was given, possibly empty
	KeyTemplate string // in place of a prefix: the whole key

	TTL time.Duration // 0: not given

	// Of Redlock; 0: not given.
	LongestTTL  time.Duration
	NodeTimeout time.Duration
	each        []URL // its servers, where each has a URL of its own

	Dir string // of File

	// Of other services.
	Root     string        // the node or key below which the locks are
	Session  time.Duration // of ZooKeeper; 0: not given
	Tick     time.Duration // ZooKeeper's tickTime; 0 if not specified
	Database string        // of PostgreSQL: the URL for its library, without user and password
	Schema   SchemaRequest
}

const (
	defaultPort  = "6379"
	sentinelPort = "26379"
)

// available are the schemes that can be opened, and what each looks like.
var available = map[string]form{
	"redis":            {Redis, "redis://[user:password@]host[:6379][/db]"},
	"rediss":           {Redis, "rediss://[user:password@]host[:6379][/db]"},
	"valkey":           {Redis, "valkey://[user:password@]host[:6379][/db]"},
	"valkeys":          {Redis, "valkeys://[user:password@]host[:6379][/db]"},
	"redis+unix":       {Redis, "redis+unix://[user:password@]/run/redis.sock[?db=0]"},
	"unix":             {Redis, "unix:///run/redis.sock[?db=0]"},
	"redis-socket":     {Redis, "redis-socket:///run/redis.sock[?db=0]"},
	"redis+sentinel":   {Sentinel, "redis+sentinel://[user:password@]s1[:26379],s2,s3/SERVICE[/db]"},
	"rediss+sentinel":  {Sentinel, "rediss+sentinel://[user:password@]s1[:26379],s2,s3/SERVICE[/db]"},
	"redis-sentinel":   {Sentinel, "redis-sentinel://[user:password@]s1[:26379],s2,s3/SERVICE[/db]"},
	"valkey+sentinel":  {Sentinel, "valkey+sentinel://[user:password@]s1[:26379],s2,s3/SERVICE[/db]"},
	"valkeys+sentinel": {Sentinel, "valkeys+sentinel://[user:password@]s1[:26379],s2,s3/SERVICE[/db]"},
	"redis+cluster":    {Cluster, "redis+cluster://[user:password@]host1[:6379],host2,host3"},
	"rediss+cluster":   {Cluster, "rediss+cluster://[user:password@]host1[:6379],host2,host3"},
	"valkey+cluster":   {Cluster, "valkey+cluster://[user:password@]host1[:6379],host2,host3"},
	"valkeys+cluster":  {Cluster, "valkeys+cluster://[user:password@]host1[:6379],host2,host3"},
	"redlock":          {Redlock, "redlock://[user:password@]host1[:6379],host2,host3[/db]"},
	"redlocks":         {Redlock, "redlocks://[user:password@]host1[:6379],host2,host3[/db]"},
	"etcd":             {Etcd, "etcd://[user:password@]host1[:2379],host2,host3[/PREFIX]"},
	"etcds":            {Etcd, "etcds://[user:password@]host1[:2379],host2,host3[/PREFIX]"},
	"zk":               {ZooKeeper, "zk://[user:password@]host1[:2181],host2,host3[/NODE]"},
	"zks":              {ZooKeeper, "zks://[user:password@]host1[:2181],host2,host3[/NODE]"},
	"postgres":         {Postgres, "postgres://[user:password@]host[:5432]/DATABASE"},
	"postgresql":       {Postgres, "postgresql://[user:password@]host[:5432]/DATABASE"},
	"file":             {File, "file:/DIR"},
	"mem":              {Mem, "mem:"},
}

type form struct {
	kind  Kind
	looks string
}

// planned are the schemes that redlatch will have, and what each needs. Saying "not
// yet" is better than "unknown": the reader knows that the URL is right.
var planned = map[string]string{
	"http": "HTTP service", "https": "HTTP service",
}

// Available is a line that lists what can be opened.
const Available = "redis://HOST, rediss://HOST, valkey://HOST, valkeys://HOST, redis+unix:///SOCKET, redis+sentinel://HOST,HOST,HOST/SERVICE, redis+cluster://HOST,HOST, redlock://HOST,HOST,HOST, etcd://HOST, zk://HOST, postgres://HOST/DATABASE, file:/DIR, mem:"

var (
	errPassword = errors.New("the password (or another part) contains '/', '#', '?', '@' or '%' as it is: percent-encode it, or use ?password_file= or ?password_env=")
	errControl  = errors.New("it has a line end or another control character in it")
	errPort     = errors.New("what follows the host's ':' is not a port from 1 to 65535")
)

// Parse reads a URL, or those of several servers that know nothing of each other, with spaces
// between them. It looks at no file and at no variable.
func Parse(raw string) (URL, error) {
	all := Split(raw)
	if len(all) > 1 {
		return parseEach(all)
	}
	u, err := ParseOne(all[0])
	if err == nil && u.Kind != Redlock && (u.LongestTTL != 0 || u.NodeTimeout != 0) {
		return URL{}, errors.New("longest_ttl and node_timeout: what is set by them belongs to redlock://, redlocks:// and several URLs")
	}
	return u, err
}

// ParseOne reads one URL, which may be that of one server of several.
func ParseOne(raw string) (URL, error) {
	scheme, rest, ok := strings.Cut(raw, ":")
	scheme = strings.ToLower(scheme)
	if strings.HasPrefix(scheme, "postgresql+") || scheme == "postgis" { // SQLAlchemy names its driver there, GeoDjango an extension
		scheme = "postgresql"
	}
	f, known := available[scheme]
	switch {
	case raw == "":
		return URL{}, fmt.Errorf("the store's URL is empty; there are %s", Available)
	case input.Control(raw):
		return URL{}, errControl
	case scheme == "jdbc":
		return URL{}, errors.New("remove jdbc: from the start of the URL; JDBC's ssl=true corresponds to sslmode=verify-full")
	case planned[scheme] != "" && ok:
		return URL{}, fmt.Errorf("%s:// is not there yet: there is no %s in this release; there are %s", scheme, planned[scheme], Available)
	case known && ok:
	case ok && strings.HasPrefix(rest, "//") && looksLikeScheme(scheme):
		return URL{}, fmt.Errorf("there is no store %s://; there are %s", scheme, Available)
	default:
		return URL{}, fmt.Errorf("this is not a store's URL, which begins with a scheme; there are %s", Available)
	}
	u := URL{Kind: f.kind, Scheme: scheme, readTLSFile: new(input.Reloader).File}
	var err error
	switch f.kind {
	case File:
		err = u.file(rest)
	case Mem:
		if rest != "" && rest != "//" {
			err = errors.New("mem: takes nothing after it")
		}
	case Etcd, ZooKeeper:
		u.TLS = scheme == "etcds" || scheme == "zks"
		err = u.ensemble(rest)
	case Postgres:
		err = u.postgres(rest)
	default:
		err = u.redis(rest)
	}
	if err != nil {
		return URL{}, fmt.Errorf("%w (a %s URL looks like %s)", err, scheme, f.looks)
	}
	return u, nil
}

func looksLikeScheme(s string) bool {
	return s != "" && len(s) <= 20 && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789+-.") == ""
}

// file takes file:DIR and file:///DIR. The directory is meant literally.
func (u *URL) file(rest string) error {
	dir := strings.TrimPrefix(rest, "//")
	switch {
	case dir == "":
		return errors.New("the directory is missing")
	case strings.ContainsAny(dir, "?#"):
		return errors.New("file: takes no parameters, and its directory no '?' and no '#'")
	case dir != rest && dir[0] != '/':
		return errors.New("file:// is followed by a third '/'; there are no files on other hosts")
	case dir[0] != '/' && !filepath.IsAbs(dir):
		return errors.New("the directory is relative, and another job's working directory may be another one: give it from the root on")
	}
	u.Dir = dir
	return nil
}

func (u *URL) redis(rest string) error {
	authority, path, query, err := u.parts(rest)
	if err != nil {
		return err
	}
	switch u.Scheme {
	case "redis+unix", "unix", "redis-socket":
		u.Socket = true
		return u.socket(authority, path, query)
	case "rediss", "valkeys", "redlocks", "rediss+sentinel", "valkeys+sentinel", "rediss+cluster", "valkeys+cluster":
		u.TLS = true
	}
	if err := u.addresses(authority); err != nil {
		return err
	}
	if u.Kind == Sentinel && path != "" {
		service, db, _ := strings.Cut(path[1:], "/")
		if err := u.service(service); err != nil {
			return err
		}
		path = db
	}
	if err := u.database(strings.TrimPrefix(path, "/")); err != nil {
		return err
	}
	inPath := u.Service
	if err := u.parameters(query); err != nil {
		return err
	}
	// When a parameter names the master, Lettuce and go-redis read the path as the database.
	if db, err := strconv.Atoi(inPath); err == nil && inPath != u.Service && db != u.DB {
		return errors.New("a database in the path is not supported together with master, master_name or sentinelMasterId: " +
			"write /SERVICE/DB; earlier releases ignored that number, so remove it to keep using existing locks")
	}
	return u.fits()
}

// service takes the name under which sentinels know what they watch.
func (u *URL) service(s string) error {
	name, err := url.PathUnescape(s)
	if err != nil || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
		return errors.New("the service's name has characters that no service has, or its percent-encoding is wrong")
	}
	u.Service = name
	return nil
}

// fits finds what belongs together and is not there, or is and does not.
func (u *URL) fits() error {
	switch {
	case u.Kind == Sentinel && u.Service == "":
		return errors.New("the service's name is missing: what the sentinels call the master, as in `sentinel monitor NAME …`, stands behind the hosts' '/'")
	case u.Kind == Cluster && u.DB != 0:
		return errors.New("a cluster has no databases but 0")
	case u.Kind == Cluster && u.Replicas < 0:
		return errors.New("replicas: in a cluster each master has replicas of its own: give the number that each of them has, not all")
	case u.Kind == Redlock && u.Replicas != 0:
		return errors.New("replicas: the servers of a redlock have none; their majority is what replicas are for")
	case u.KeyTemplate != "" && u.HasPrefix:
		return errors.New("key_template and prefix exclude each other: the template is the whole key")
	case u.Plain && u.Replicas != 0:
		return errors.New("replicas and plain exclude each other: replicas are waited for behind a script")
	}
	return nil
}

func cutAny(s, chars string) (before, from string) {
	if i := strings.IndexAny(s, chars); i >= 0 {
		return s[:i], s[i:]
	}
	return s, ""
}

func (u *URL) userinfo(s string) error {
	user, password, has := strings.Cut(s, ":")
	var err, err2 error
	u.User, err = url.PathUnescape(user)
	password, err2 = url.PathUnescape(password)
	if err != nil || err2 != nil || strings.Contains(s, "@") {
		return errPassword
	}
	if input.Control(u.User) {
		return errControl
	}
	if has {
		u.password = inline(password)
	}
	u.loneUser = !has && u.IsRedis()
	return nil
}

func (u *URL) socket(authority, path, query string) error {
	if authority != "" {
		return errors.New("a socket's path begins with a third '/'")
	}
	p, err := url.PathUnescape(path)
	if err != nil || len(p) < 2 || input.Control(p) {
		return errors.New("the socket's path is missing, or its percent-encoding is wrong")
	}
	u.Addr = p
	return u.parameters(query)
}

// addresses takes one host, or for Redlock three and more.
func (u *URL) addresses(s string) error {
	switch {
	case u.Kind == Redis && strings.Contains(s, ","):
		return errors.New("several hosts in one URL are a redlock:// if they know nothing of each other, or redis+sentinel:// or redis+cluster://")
	case u.Kind == Redis:
		return u.address(s, defaultPort)
	}
	port := defaultPort
	if u.Kind == Sentinel {
		port = sentinelPort
	}
	hosts := strings.Split(s, ",")
	if u.Kind == Redlock && len(hosts) < 3 {
		return errors.New("three hosts or more are needed, each a server of its own, with ',' between them")
	}
	for _, host := range hosts {
		if err := u.address(host, port); err != nil {
			return err
		}
		if slices.Contains(u.Hosts, u.Addr) {
			return errors.New("a host stands there twice, and a server counts once")
		}
		u.Hosts = append(u.Hosts, u.Addr)
	}
	u.Addr = strings.Join(u.Hosts, ",")
	return nil
}

// address takes host, host:port, [v6] and [v6]:port.
func (u *URL) address(s, port string) error {
	host, v6 := s, false
	switch {
	case strings.HasPrefix(s, "["):
		inside, after, ok := strings.Cut(s[1:], "]")
		if !ok || net.ParseIP(strings.SplitN(inside, "%", 2)[0]) == nil || after != "" && after[0] != ':' {
			return errors.New("what stands in [ ] is not an IPv6 address")
		}
		host, v6 = inside, true
		if after != "" {
			port = after[1:]
		}
	case strings.Count(s, ":") > 1:
		return errors.New("an IPv6 address stands in [ ]; or a password lacks its '@'")
	case strings.Contains(s, ":"):
		host, port, _ = strings.Cut(s, ":")
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 {
		return errPort
	}
	switch {
	case host == "":
		return errors.New("the host is missing")
	case !v6 && strings.ContainsAny(host, "%\\\"[] \t\r\n"):
		return errors.New("the host has characters that no host has")
	}
	u.Addr = net.JoinHostPort(host, strconv.FormatUint(n, 10))
	return nil
}

func (u *URL) database(s string) error {
	if s == "" {
		return nil
	}
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil {
		return errors.New("what follows the host's '/' is not the number of a database")
	}
	u.DB = int(n)
	return nil
}

// Redacted is the URL without its password, for messages.
func (u URL) Redacted() string {
	if len(u.each) > 0 {
		var all []string
		for _, one := range u.each {
			all = append(all, one.Redacted())
		}
		return strings.Join(all, " ")
	}
	switch u.Kind {
	case File:
		return "file:" + u.Dir
	case Mem:
		return "mem:"
	}
	var b strings.Builder
	b.WriteString(u.Scheme + "://")
	switch {
	case u.password.set():
		b.WriteString(url.PathEscape(u.User) + ":xxxxx@")
	case u.loneUser:
		b.WriteString("xxxxx@") // it may be a password; see LoneUser
	case u.User != "":
		b.WriteString(url.PathEscape(u.User) + "@")
	}
	b.WriteString(u.Addr)
	switch {
	case u.Socket:
		fmt.Fprintf(&b, "?db=%d", u.DB)
	case u.Kind == Sentinel:
		fmt.Fprintf(&b, "/%s/%d", url.PathEscape(u.Service), u.DB)
	case u.Kind == Cluster: // it has one only
	case u.Kind == ZooKeeper || u.Kind == Etcd:
		b.WriteString((&url.URL{Path: u.Root}).EscapedPath())
	case u.Kind == Postgres:
		_, path := cutAny(strings.TrimPrefix(u.Database, "postgres://"), "/?")
		path, _, _ = strings.Cut(path, "?")
		b.WriteString(path)
	default:
		fmt.Fprintf(&b, "/%d", u.DB)
	}
	return b.String()
}

// Keys reports whether the locks have keys, and whether the URL says what those look like.
func (u URL) Keys() (has, said bool) {
	return u.IsRedis(), u.HasPrefix || u.KeyTemplate != ""
}

// WithKeyTemplate is a URL that Parse has taken, or several, with that template in place of what
// it says of keys.
func WithKeyTemplate(raw, template string) string {
	all := Split(raw)
	for i, one := range all {
		server, query, _ := strings.Cut(one, "?")
		parameters := slices.DeleteFunc(strings.Split(query, "&"), func(p string) bool {
			name, _, _ := strings.Cut(p, "=")
			return name == "" || name == "prefix" || name == "key_template"
		})
		parameters = append(parameters, "key_template="+strings.ReplaceAll(url.QueryEscape(template), "+", "%20"))
		all[i] = server + "?" + strings.Join(parameters, "&")
	}
	return strings.Join(all, " ")
}

// Bare is a URL that Parse has taken, without the password that stands in it: for others,
// who may have it from elsewhere.
func Bare(raw string) string {
	all := Split(raw)
	for i := range all {
		all[i] = bareOne(all[i])
	}
	return strings.Join(all, " ")
}

func bareOne(raw string) string {
	scheme, rest, ok := strings.Cut(raw, "://")
	if !ok {
		return raw
	}
	authority, rest := cutAny(rest, "/?#")
	i := strings.LastIndex(authority, "@")
	if i < 0 {
		return raw
	}
	user, _, _ := strings.Cut(authority[:i], ":")
	if user != "" {
		user += "@"
	}
	return scheme + "://" + user + authority[i+1:] + rest
}

// String and GoString are Redacted: no verb of fmt shows the password.
func (u URL) String() string   { return u.Redacted() }
func (u URL) GoString() string { return u.Redacted() }

// Schemes are those that can be opened, sorted.
func Schemes() []string { return slices.Sorted(maps.Keys(available)) }
