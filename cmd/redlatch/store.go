package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

// urlVariable says where the locks are kept if --store does not.
const urlVariable = "REDLATCH_URL"

// opened is the store of one command.
type opened struct {
	driver.Store

	raw       string // its URL
	namespace string
	name      string           // the URL without the password, for messages
	ttl       time.Duration    // what the URL says, or 0
	hidden    []string         // variables that the command must not see
	local     bool             // nothing was configured
	files     *filestore.Store // the local files that hold the locks, if any
}

// locker returns a Locker for the store's namespace.
func (o *opened) locker(cfg redlatch.Config) (*redlatch.Locker, error) {
	cfg.Prefix = o.namespace
	return redlatch.New(o.Store, cfg)
}

// full is the name as the store knows it.
func (o *opened) full(name string) string { return o.namespace + name }

// close closes the store. The command is about to exit, so it ignores any error.
func (o *opened) close() { _ = o.Store.Close() }

// open opens the store that is configured, or the files on this host.
func (a *app) open() (*opened, error) {
	conf, err := a.loaded()
	if err != nil {
		return nil, err
	}
	raw, hidden, err := a.configured(conf)
	if err != nil {
		return nil, err
	}
	if raw == "" {
		if err := conf.local("no store is configured"); err != nil {
			return nil, err
		}
	}
	namespace := a.namespaceFlag
	if namespace == "" {
		namespace = conf.general(keyNamespace)
	} else if err := lease.CheckName(namespace); err != nil {
		return nil, usage("--namespace: %v", err)
	}
	if raw == "" {
		return a.openLocal(namespace)
	}
	o, err := a.openRaw(raw, namespace)
	if f, ok := errors.AsType[*failure](err); ok && f.code == codeUsage && a.storeFlag == "" && conf.values[keyStore].origin != urlVariable {
		return nil, badConfig("%s: %s", conf.values[keyStore].origin, f.msg) // a file, which may be long
	}
	if err != nil {
		return nil, err
	}
	if f := o.Features(); f.HostOnly || f.ProcessOnly {
		if err := conf.local(o.name + " excludes on this host only"); err != nil {
			o.close()
			return nil, err
		}
	}
	a.warnInline()
	if a.ttlSet {
		o.ttl = 0 // what is said about this program stands above what the URL says about the store
	}
	o.hidden = append(o.hidden, hidden...)
	return o, nil
}

// local refuses what does not exclude other hosts, where that is required.
func (s *settings) local(what string) error {
	if s.general(keyRequire) != distributed {
		return nil
	}
	return badConfig("%s, and %s requires one that excludes other hosts", what, s.values[keyRequire].origin)
}

func (a *app) warnInline() {
	if u, err := storeurl.Parse(a.storeFlag); err == nil && u.Inline() {
		a.info("the password in --store can be seen by everybody on this host; put the URL into %s, or the password into a file (?password_file=)", urlVariable)
	}
}

// within sets the namespace, which Lockers apply as their Config.Prefix.
func (o *opened) within(namespace string) {
	if namespace == "" {
		return
	}
	o.namespace = namespace + "/"
	o.name += " ns=" + lease.Printable(namespace)
}

// openRaw opens the store of a URL.
func (a *app) openRaw(raw, namespace string) (*opened, error) {
	u, err := storeurl.Parse(raw)
	if err != nil {
		return nil, usage("invalid store URL: %v", err)
	}
	a.storeURL = u
	o, err := a.openURL(raw, u)
	if err != nil {
		return nil, err
	}
	a.keyed = u.IsRedis()
	o.raw, o.name, o.ttl, o.hidden = raw, u.Redacted(), u.TTL, []string{urlVariable}
	o.hidden = append(o.hidden, u.PasswordEnvs()...)
	o.within(namespace)
	return o, nil
}

// configured is the URL that is asked for, "" if none is, and the variable it is in. What is
// said elsewhere about keys stands in it too: whoever is given the URL locks the same.
func (a *app) configured(conf *settings) (raw string, hidden []string, err error) {
	raw, hidden, err = a.url(conf)
	if err == nil {
		raw, err = a.withKeys(raw, conf.general(keyTemplate))
	}
	return raw, hidden, err
}

// withKeys adds the template of the keys to a store's URL. The flag stands above what the URL
// says of keys: a script that gives it may run below another redlatch, and have its URL. The
// configuration's is for stores that have keys, and whose URL says nothing of them.
func (a *app) withKeys(raw, template string) (string, error) {
	u, err := storeurl.Parse(raw)
	if err != nil && raw != "" {
		return raw, nil // that is told when it is opened
	}
	has, said := u.Keys()
	has = has && raw != ""
	switch {
	case a.templateFlag != "" && !has:
		return "", usage("--key-template is for a store on Redis: give its URL with --store")
	case a.templateFlag != "":
		template = a.templateFlag
	case said || !has || template == "":
		return raw, nil
	}
	return storeurl.WithKeyTemplate(raw, template), nil
}

func (a *app) url(conf *settings) (raw string, hidden []string, err error) {
	raw, from := a.storeFlag, "--store"
	if a.storeGiven && raw == "" {
		return "", nil, usage("--store is empty; give a store's URL, or leave --store out")
	}
	if raw == "" {
		raw, from = conf.general(keyStore), conf.values[keyStore].origin+":"
	}
	if raw, hidden, err = storeurl.Expand(raw); err != nil {
		return "", nil, usage("%s %v", from, err)
	}
	return raw, hidden, nil
}

// openLocal is for a machine on which nobody has set up anything. It says what that
// is worth, unless -q is given: nobody shall believe that it excludes other hosts.
func (a *app) openLocal(namespace string) (*opened, error) {
	a.storeURL = storeurl.URL{Kind: storeurl.File}
	dir, err := localDir()
	if err != nil {
		return nil, unavailable("no store is configured, and local files cannot be used: %v", err)
	}
	store, err := filestore.New(dir, filestore.Options{Detached: a.leaves})
	if err != nil {
		return nil, unavailable("no store is configured, and local files cannot be used: %s: %v", dir, err)
	}
	if !a.local {
		a.warnLocal(dir)
	}
	o := &opened{Store: store, files: store, local: true, raw: "file:" + dir, name: "file:" + dir, hidden: []string{urlVariable}}
	o.within(namespace)
	return o, nil
}

func (a *app) warnLocal(dir string) {
	if a.quiet {
		return // cron mails each line, and each run would have this one
	}
	a.warn("no store configured - using local files in %s; this excludes this user's jobs on THIS HOST only (use --store or %s, or redlatch config init)", dir, urlVariable)
	if os.Getenv("REDIS_URL") != "" {
		// Taking it unasked would put locks into a cache that may evict them.
		a.info("hint: REDIS_URL is set; use --store env:REDIS_URL if the locks belong there")
	}
}

func unavailable(format string, args ...any) *failure {
	return &failure{code: codeUnavailable, kind: "unavailable", msg: fmt.Sprintf(format, args...)}
}
