package app

import (
	"cmp"
	"errors"
	"os"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/config"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

// Store is the store of one command.
type Store struct {
	driver.Store

	URL       string // its URL
	Namespace string
	Name      string           // the URL without the password, for messages
	TTL       time.Duration    // what the URL says, or 0
	SecretEnv []string         // variables that the command must not see
	IsDefault bool             // nothing was configured
	Files     *filestore.Store // the local files that hold the locks, if any
}

// Locker returns a Locker for the store's namespace.
func (o *Store) Locker(cfg redlatch.Config) (*redlatch.Locker, error) {
	cfg.Prefix = o.Namespace
	return redlatch.New(o.Store, cfg)
}

// FullName is the name as the store knows it.
func (o *Store) FullName(name string) string { return o.Namespace + name }

// Shutdown closes the store. The command is about to exit, so it ignores any error.
func (o *Store) Shutdown() { _ = o.Store.Close() }

// Open opens the store that is configured, or the files on this host.
func (a *App) Open() (*Store, error) {
	conf, err := a.LoadSettings()
	if err != nil {
		return nil, err
	}
	raw, hidden, err := a.ResolveURL(conf)
	if err != nil {
		return nil, err
	}
	if raw == "" {
		if err := conf.CheckLocal("no store is configured"); err != nil {
			return nil, err
		}
	}
	namespace := a.NamespaceFlag
	if namespace == "" {
		namespace = conf.Global(config.KeyNamespace)
	} else if err := lease.CheckName(namespace); err != nil {
		return nil, exit.Usagef("--namespace: %v", err)
	}
	if raw == "" {
		return a.openLocal(namespace)
	}
	o, err := a.OpenURL(raw, namespace)
	if f, ok := errors.AsType[*exit.Error](err); ok && f.Code == exit.Usage && a.StoreFlag == "" && conf.Values[config.KeyStore].Origin != config.EnvURL {
		return nil, exit.Configf("%s: %s", conf.Values[config.KeyStore].Origin, f.Message) // a file, which may be long
	}
	if err != nil {
		return nil, err
	}
	if f := o.Features(); f.HostOnly || f.ProcessOnly {
		if err := conf.CheckLocal(o.Name + " excludes on this host only"); err != nil {
			o.Shutdown()
			return nil, err
		}
	}
	a.WarnInlinePassword()
	if a.TTLConfigured {
		o.TTL = 0 // what is said about this program stands above what the URL says about the store
	}
	o.SecretEnv = append(o.SecretEnv, hidden...)
	return o, nil
}

func (a *App) WarnInlinePassword() {
	if u, err := storeurl.Parse(a.StoreFlag); err == nil && u.Inline() {
		a.Infof("the password in --store can be seen by everybody on this host; put the URL into %s, or the password into a file (?password_file=)", config.EnvURL)
	}
}

// SetNamespace sets the namespace, which Lockers apply as their Config.Prefix.
func (o *Store) SetNamespace(namespace string) {
	if namespace == "" {
		return
	}
	o.Namespace = namespace + "/"
	o.Name += " ns=" + lease.Printable(namespace)
}

// OpenURL opens the store of a URL.
func (a *App) OpenURL(raw, namespace string) (*Store, error) {
	u, err := storeurl.Parse(raw)
	if err != nil {
		return nil, exit.Usagef("invalid store URL: %v", err)
	}
	a.StoreURL = u
	o, err := a.openParsed(raw, u)
	if err != nil {
		return nil, err
	}
	a.IsRedis = u.IsRedis()
	o.URL, o.Name, o.TTL, o.SecretEnv = raw, u.Redacted(), u.TTL, []string{config.EnvURL}
	o.SecretEnv = append(o.SecretEnv, u.PasswordEnvs()...)
	o.SetNamespace(namespace)
	return o, nil
}

// ResolveURL is the URL that is asked for, "" if none is, and the variable it is in. What is
// said elsewhere about keys stands in it too: whoever is given the URL locks the same.
func (a *App) ResolveURL(conf *config.Settings) (raw string, hidden []string, err error) {
	raw, hidden, err = a.expandURL(conf)
	if err == nil {
		raw, err = a.withKeyTemplate(raw, conf.Global(config.KeyTemplate))
	}
	return raw, hidden, err
}

// withKeyTemplate adds the template of the keys to a store's URL. The flag stands above what the URL
// says of keys: a script that gives it may run below another redlatch, and have its URL. The
// configuration's is for stores that have keys, and whose URL says nothing of them.
func (a *App) withKeyTemplate(raw, template string) (string, error) {
	u, err := storeurl.Parse(raw)
	if err != nil && raw != "" {
		return raw, nil // that is told when it is opened
	}
	has, reply := u.Keys()
	has = has && raw != ""
	switch {
	case a.TemplateFlag != "" && !has:
		return "", exit.Usagef("--key-template is for a store on Redis: give its URL with --store")
	case a.TemplateFlag != "":
		template = a.TemplateFlag
	case reply || !has || template == "":
		return raw, nil
	}
	return storeurl.WithKeyTemplate(raw, template), nil
}

func (a *App) expandURL(conf *config.Settings) (raw string, hidden []string, err error) {
	raw, from := a.StoreFlag, "--store"
	if a.StoreFlagSet && raw == "" {
		return "", nil, exit.Usagef("--store is empty; give a store's URL, or leave --store out")
	}
	if raw == "" {
		raw, from = conf.Global(config.KeyStore), conf.Values[config.KeyStore].Origin+":"
	}
	if raw, hidden, err = storeurl.Expand(raw); err != nil {
		return "", nil, exit.Usagef("%s %v", from, err)
	}
	return raw, hidden, nil
}

// openLocal is for a machine on which nobody has set up anything. It says what that
// is worth, unless -q is given: nobody shall believe that it excludes other hosts.
func (a *App) openLocal(namespace string) (*Store, error) {
	a.StoreURL = storeurl.URL{Kind: storeurl.File}
	dir, err := config.LocalDir()
	if err != nil {
		return nil, exit.Unavailablef("no store is configured, and local files cannot be used: %v", err)
	}
	store, err := filestore.New(dir, filestore.Options{Detached: a.Detached})
	if err != nil {
		return nil, exit.Unavailablef("no store is configured, and local files cannot be used: %s: %v", dir, err)
	}
	if !a.LocalByDefault {
		a.warnLocal(dir)
	}
	o := &Store{Store: store, Files: store, IsDefault: true, URL: "file:" + dir, Name: "file:" + dir, SecretEnv: []string{config.EnvURL}}
	o.SetNamespace(namespace)
	return o, nil
}

func (a *App) warnLocal(dir string) {
	if a.Quiet {
		return // cron mails each line, and each run would have this one
	}
	a.Warnf("no store configured - using local files in %s; this excludes this user's jobs on THIS HOST only (use --store or %s, or redlatch config init)", dir, config.EnvURL)
	if os.Getenv("REDIS_URL") != "" {
		// Taking it unasked would put locks into a cache that may evict them.
		a.Infof("hint: REDIS_URL is set; use --store env:REDIS_URL if the locks belong there")
	}
}

// CheckReservationLength reports Redlock's TTL limit in terms of the flag and the URL parameter.
func (o *Store) CheckReservationLength(length time.Duration) error {
	u, err := storeurl.Parse(o.URL)
	if limit := cmp.Or(u.LongestTTL, quorum.DefaultLongestTTL); err == nil && u.Kind == storeurl.Redlock && length > limit {
		f := exit.Usagef("--for %s exceeds longest_ttl (%s)", duration.Format(length), duration.Format(limit))
		f.Hint = "use a shorter reservation, or raise longest_ttl in the store URL of every client"
		return f
	}
	return nil
}

// PasswordRemoved reports whether the store's URL comes from a run around this one, without a password.
func (a *App) PasswordRemoved() bool {
	u, err := storeurl.Parse(os.Getenv(config.EnvURL))
	if err != nil || a.StoreFlag != "" || os.Getenv(config.EnvHeld) == "" {
		return false
	}
	password, err := u.Password()
	return err == nil && password == ""
}

// UnresponsiveServers is which servers of several did not answer, and why.
func (a *App) UnresponsiveServers() (all []string) {
	if a.unresponsive == nil {
		return nil
	}
	if away := a.unresponsive(); away != nil {
		for _, n := range away.Nodes {
			all = append(all, a.Redact(n.Node+": "+n.Err.Error()))
		}
	}
	return all
}
