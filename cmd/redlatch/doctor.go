package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

// What the doctor alone ends with.
const (
	codeDoubtful = 1 // with --strict
	codeUnsound  = 2
)

type doctorOptions struct {
	ttl      time.Duration
	ttlGiven bool
	watch    time.Duration
	strict   bool
	acl      bool
}

func (a *app) doctorCommand() *cobra.Command {
	o := doctorOptions{ttl: redlatch.DefaultTTL, watch: time.Second}
	var warnings []string
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "check that the store is configured for safe locking",
		Example: `redlatch doctor
redlatch doctor --strict                          also fail on warn and unknown
redlatch doctor --json | jq '.checks[] | select(.result != "ok")'
redlatch doctor --acl                             print a minimal ACL for redis-cli`,
		Long: `Checks the store's servers or directory, and this host. Each check reports ok, warn, FAIL
or unknown (it could not be checked), with a reason and a fix. It takes a few seconds.

It acquires and releases one lock with a random name under doctor/. It does not create
the PostgreSQL table or the ZooKeeper root node. On Redis it also sends INFO, CONFIG GET,
ACL DRYRUN and PUBSUB; without permission for these, more results are unknown.`,
		Annotations: map[string]string{exitCodes: `  0  no check failed
  1  with --strict: a result is warn or unknown
  2  a check failed: locking does not work, or a lock can have two holders
 64  invalid flag or store URL
 69  the store is unavailable
 70  internal error
 77  the store denied access
 78  the configuration is invalid`},
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, warning := range warnings {
				a.warn("%s", warning)
			}
			o.ttlGiven = cmd.Flags().Changed("ttl") || a.ttlSet
			return a.doctor(&o)
		},
	}
	f := cmd.Flags()
	f.Var(leaseValue{durationValue{&o.ttl, &warnings}}, "ttl", "check against a TTL of `DUR` (30s)")
	group(f, "Lease", "ttl")
	f.Var(durationValue{&o.watch, &warnings}, "watch", "watch the servers' clocks for steps during `DUR` (1s)")
	f.BoolVar(&o.strict, "strict", false, "exit 1 if a result is warn or unknown")
	f.BoolVar(&o.acl, "acl", false, "print a minimal Redis ACL without connecting")
	group(f, "Output", "watch", "strict", "acl")
	return cmd
}

func (a *app) doctor(o *doctorOptions) error {
	conf, err := a.loaded()
	if err != nil {
		return err
	}
	raw, _, err := a.configured(conf)
	if err != nil {
		return err
	}
	if raw == "" && !o.acl {
		return a.examineLocal(conf, o)
	}
	var u storeurl.URL // the zero value is Redis with default settings
	if raw != "" {
		if u, err = storeurl.Parse(raw); err != nil {
			return usage("invalid store URL: %v", err)
		}
	}
	a.storeURL = u
	a.warnInline()
	if u.TTL != 0 && !o.ttlGiven {
		o.ttl = u.TTL
	}
	switch {
	case u.Kind == storeurl.Mem:
		return a.checkUsable(u)
	case !u.IsRedis() && o.acl:
		return usage("--acl: it is for Redis, not for %s", u.Redacted())
	case o.acl:
		return a.printACL(u)
	case u.Kind == storeurl.File:
		if err := conf.local(u.Redacted() + " excludes on this host only"); err != nil {
			return err
		}
		return a.examineFiles(u.Dir, o)
	case !u.IsRedis():
		return a.examineService(u, o)
	}
	return a.examineServers(u, o)
}

// diagnosis is what was found of a store.
type diagnosis struct {
	store string
	found []checkup.Finding
	code  int // why there is nothing to judge, as an exit code; 0: there is
}

func (a *app) examineServers(u storeurl.URL, o *doctorOptions) error {
	terms := checkup.Requirements{TTL: o.ttl, Plain: u.Plain, Watch: o.watch, Replicas: u.Replicas}
	least := 1 // who have to answer
	if u.Kind == storeurl.Redlock {
		terms.LongestTTL, terms.NodeTimeout = cmp.Or(u.LongestTTL, quorum.DefaultLongestTTL), cmp.Or(u.NodeTimeout, quorum.DefaultNodeTimeout)
		least = len(u.Hosts)/2 + 1
	}
	found, servers, done, err := a.servers(u, terms)
	if err != nil {
		return err
	}
	defer done()
	nodes := make([]checkup.Node, len(servers))
	var work sync.WaitGroup
	for i, s := range servers {
		work.Go(func() { nodes[i] = checkup.Node{Name: s.Name, Facts: checkup.Gather(context.Background(), s)} })
	}
	work.Wait()

	d := diagnosis{store: u.Redacted()}
	for _, n := range nodes {
		for _, f := range checkup.Redis(n.Facts) {
			if len(nodes) > 1 {
				f.Server = n.Name
			}
			d.found = append(d.found, f)
		}
	}
	if u.Kind == storeurl.Redlock {
		d.found = append(d.found, checkup.Quorum(nodes)...)
	}
	d.found = append(d.found, found...)
	if checkup.Reachable(nodes) < least {
		for _, n := range nodes {
			d.unreached(n.Reach)
		}
	}
	if len(nodes) == 0 {
		for _, f := range found {
			d.unreached(f.Err)
		}
	}
	return a.tell(&d, o)
}

// unreached notes that there is a server that nothing is known of, if err says so.
func (d *diagnosis) unreached(err error) {
	if err == nil {
		return
	}
	code := troubled(err).code
	if d.code != 0 && d.code != code {
		code = codeUnavailable // of several reasons the one that may go by itself
	}
	d.code = code
}

func (a *app) examineFiles(dir string, o *doctorOptions) error {
	d := diagnosis{store: "file:" + dir}
	d.files(dir)
	return a.tell(&d, o)
}

// examineLocal is for a machine on which nobody has set up anything.
func (a *app) examineLocal(conf *settings, o *doctorOptions) error {
	if err := conf.local("no store is configured"); err != nil {
		return err
	}
	a.storeURL = storeurl.URL{Kind: storeurl.File}
	dir, err := localDir()
	if err != nil {
		return unavailable("no store is configured, and local files cannot be used: %v", err)
	}
	d := diagnosis{store: "file:" + dir, found: []checkup.Finding{{
		Check: "store", Result: checkup.Warn,
		Reason: "none is configured: local files exclude this user's jobs on this host only",
		Fix:    "use --store or " + urlVariable + ", or redlatch config init",
	}}}
	d.files(dir)
	return a.tell(&d, o)
}

func (d *diagnosis) files(dir string) {
	store, err := filestore.New(dir, filestore.Options{})
	if err == nil {
		defer store.Close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	d.found = append(d.found, checkup.Directory(checkup.GatherFiles(ctx, dir, store, err))...)
	d.unreached(err)
}

// troubled explains an error that comes from a store, past the library.
func troubled(err error) *failure {
	kind := redlatch.ErrUnavailable
	var fault *driver.Fault
	if errors.As(err, &fault) && fault.Kind == driver.Denied {
		kind = redlatch.ErrDenied
	}
	return explain(opener.WithKind(err, kind))
}

// tell prints what was found, of the store and of this host, and sets the exit code.
func (a *app) tell(d *diagnosis, o *doctorOptions) error {
	d.found = append(d.found, checkup.Machine(checkup.GatherHost())...)
	counts := make(map[checkup.Result]int)
	for i := range d.found {
		f := &d.found[i]
		counts[f.Result]++
		if f.Err != nil && f.Fix == "" {
			why := troubled(f.Err)
			a.refineHint(why)
			f.Reason, f.Fix = lease.Printable(why.msg), why.next
		}
	}
	switch {
	case d.code != 0:
		a.code = d.code
	case counts[checkup.Fail] > 0:
		a.code = codeUnsound
	case o.strict && counts[checkup.Warn]+counts[checkup.Unknown] > 0:
		a.code = codeDoubtful
	}
	if a.json {
		a.document(a.out, d.json(counts))
		return nil
	}
	fmt.Fprint(a.out, d.page(a.quiet))
	a.info("%s: %d ok, %d warn, %d FAIL, %d unknown", d.store, counts[checkup.OK], counts[checkup.Warn], counts[checkup.Fail], counts[checkup.Unknown])
	return nil
}

// doctorJSON is what was found, redlatch.doctor/v1.
type doctorJSON struct {
	Schema     string      `json:"schema"`
	Result     string      `json:"result"` // the worst of all
	Checks     []checkJSON `json:"checks"`
	Counts     countsJSON  `json:"counts"`
	Store      string      `json:"store"`
	ObservedAt stamp       `json:"observed_at"`
}

type checkJSON struct {
	Check  string  `json:"check"`
	Server *string `json:"server"` // null: the store as a whole, or this host
	Result string  `json:"result"` // ok, warn, fail, unknown
	Reason string  `json:"reason"`
	Fix    string  `json:"fix,omitempty"`
}

type countsJSON struct {
	OK      int `json:"ok"`
	Warn    int `json:"warn"`
	Fail    int `json:"fail"`
	Unknown int `json:"unknown"`
}

func (d *diagnosis) json(counts map[checkup.Result]int) doctorJSON {
	doc := doctorJSON{
		Schema: "redlatch.doctor/v1", Store: d.store, ObservedAt: stamp{time.Now()},
		Counts: countsJSON{counts[checkup.OK], counts[checkup.Warn], counts[checkup.Fail], counts[checkup.Unknown]},
	}
	for _, r := range []checkup.Result{checkup.OK, checkup.Unknown, checkup.Warn, checkup.Fail} {
		if counts[r] > 0 {
			doc.Result = string(r)
		}
	}
	for _, f := range d.found {
		one := checkJSON{Check: f.Check, Result: string(f.Result), Reason: f.Reason, Fix: f.Fix}
		if f.Server != "" {
			one.Server = new(f.Server)
		}
		doc.Checks = append(doc.Checks, one)
	}
	return doc
}

// page is what was found, or what is wrong of it, for people: a line for each check, and one below it for what to do.
func (d *diagnosis) page(quiet bool) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, f := range d.found {
		if quiet && f.Result == checkup.OK {
			continue
		}
		result := string(f.Result)
		if f.Result == checkup.Fail {
			result = strings.ToUpper(result)
		}
		name := f.Check
		if f.Server != "" {
			name += " of " + f.Server
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", result, name, f.Reason)
		if f.Fix != "" {
			kind := "fix"
			if f.Result == checkup.OK {
				kind = "better" // as it is will do
			}
			fmt.Fprintf(w, "\t\t%s: %s\n", kind, f.Fix)
		}
	}
	_ = w.Flush() // into a string
	return b.String()
}
