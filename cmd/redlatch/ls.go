package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
)

// lsOptions are the flags of ls.
type lsOptions struct {
	inventory.Options

	sort   string
	format string
}

const (
	formatTable  = "table"
	formatWide   = "wide"
	formatName   = "name"
	formatJSON   = "json"
	formatNDJSON = "ndjson"
)

var sortOrders = map[string]inventory.Order{"name": inventory.ByName, "age": inventory.ByAge, "wait": inventory.ByWaiters}

func (a *app) lsCommand() *cobra.Command {
	var o lsOptions
	var doubts []string
	cmd := &cobra.Command{
		Use:   "ls [PREFIX|PATTERN]",
		Short: "list locks",
		Example: `redlatch ls
redlatch ls nightly/
redlatch ls '*/report'
redlatch ls --older-than 1h --sort age        find stuck jobs
redlatch ls --scan                            include other libraries' Redis locks
redlatch ls --json | jq -r '.locks[].name'`,
		Long: `List the locks whose names start with PREFIX or match PATTERN (*, ? and [a-z]). A lock
is shown only if it matches every filter.

The states are ` + strings.Join(inventory.States, ", ") + `. Records of past once
runs appear as sealed. For a command run by redlatch, PID is the redlatch process. Long
names are shortened unless you use -o wide or -o name.

A lock acquired within the last second may be missing. Redis locks taken by other
libraries are listed only with --scan, which treats every string key under the lock
prefix as a lock. redlatch who NAME shows both kinds.`,
		Annotations: map[string]string{exitCodes: queryCodes},
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usage("expected one prefix, got %d", len(args))
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			for _, doubt := range doubts {
				a.warn("%s", doubt)
			}
			o.Prefix, o.Glob = flockPrefix(strings.Join(args, "")), true
			if err := a.checkLS(&o); err != nil {
				return err
			}
			a.readOnly = true
			return a.withLocker(redlatch.Config{}, func(ctx context.Context, locks *redlatch.Locker, store string) error {
				return a.ls(ctx, locks, store, &o)
			})
		},
		ValidArgsFunction: a.completeNames,
	}
	f := cmd.Flags()
	f.StringSliceVar(&o.States, "state", nil, "show only locks in `STATE`; separate several states with commas")
	f.StringVar(&o.Owner, "owner", "", "show only locks that `WHO` holds or waits for")
	f.StringVar(&o.Host, "host", "", "show only locks with a holder or waiter on `HOST`")
	f.Var(durationValue{&o.OlderThan, &doubts}, "older-than", "show only locks held for at least `DUR`")
	f.BoolVar(&a.scan, "scan", false, "also find other libraries' locks by scanning all Redis keys")
	f.StringVar(&o.sort, "sort", "name", "sort by `FIELD`: name, age (oldest first) or wait (most waiters first)")
	f.StringVarP(&o.format, "output", "o", formatTable, "print as `FORMAT`: table, wide, name, json or ndjson (one lock per line)")
	f.IntVar(&o.Limit, "limit", 500, "show at most `N` locks (default 500)")
	group(f, "Output", "state", "owner", "host", "older-than", "scan", "sort", "output", "limit")
	return cmd
}

// flockPrefix converts a path prefix to the prefix of the names that redlatch flock uses.
func flockPrefix(prefix string) string {
	if !strings.HasPrefix(prefix, "/") {
		return prefix
	}
	dir, file := filepath.Split(prefix)
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = strings.TrimSuffix(filepath.ToSlash(real), "/") + "/"
	}
	return "flock" + dir + file
}

// checkLS validates the flags and completes o.
func (a *app) checkLS(o *lsOptions) error {
	for _, state := range o.States {
		if !slices.Contains(inventory.States, state) {
			return usage("--state %s: must be one of %s", quoted(state), strings.Join(inventory.States, ", "))
		}
	}
	formats := []string{formatTable, formatWide, formatName, formatJSON, formatNDJSON}
	order, ok := sortOrders[o.sort]
	switch {
	case !ok:
		return usage("--sort %s: must be name, age or wait", quoted(o.sort))
	case !slices.Contains(formats, o.format):
		return usage("--output %s: must be one of %s", quoted(o.format), strings.Join(formats, ", "))
	case a.json && o.format != formatTable && o.format != formatJSON:
		return usage("--json and --output %s are mutually exclusive", o.format)
	case o.Limit < 1:
		return usage("--limit %d is not positive", o.Limit)
	}
	o.Order, o.SlowStart = order, a.scan
	if o.format == formatJSON {
		a.json = true
	}
	return nil
}

func (a *app) ls(ctx context.Context, locks *redlatch.Locker, store string, o *lsOptions) error {
	if a.scan && !a.keyed {
		return usage("--scan requires a Redis store")
	}
	began := time.Now()
	found, err := a.list(ctx, locks, o.Options)
	if err != nil {
		return err
	}
	switch {
	case a.json:
		doc := listJSON{
			Schema: "redlatch.locks/v1", Locks: []lockJSON{}, More: found.More, Partial: len(found.Unread) > 0, Unread: []string{},
			Store: store, ObservedAt: stamp{time.Now()},
		}
		for _, l := range found.Locks {
			doc.Locks = append(doc.Locks, lockOf(l.Name, store, &l.Queue))
		}
		for _, err := range found.Unread {
			doc.Unread = append(doc.Unread, unreadText(err))
		}
		a.document(a.out, doc)
		return nil
	case o.format == formatNDJSON:
		for _, l := range found.Locks {
			a.document(a.out, lockOf(l.Name, store, &l.Queue))
		}
	case o.format == formatName:
		for _, l := range found.Locks {
			fmt.Fprintln(a.out, lease.Printable(l.Name))
		}
	case len(found.Locks) == 0:
		a.info("%s on %s", o.emptyText(len(found.Unread) > 0), store)
		if a.keyed && !a.scan {
			a.info("locks taken by other libraries are not listed; use --scan to find them")
		}
	default:
		a.table(found.Locks, o.format == formatWide, locks)
		a.info("%s   %s   read in %s", totals(found.Locks, locks), store, duration.Format(time.Since(began)))
	}
	if found.More {
		a.info("the list is truncated; raise --limit to see more")
	}
	for _, err := range found.Unread {
		a.warn("not in the list: %s", unreadText(err))
	}
	return nil
}

// showProgress returns a function that updates a progress line on the terminal, and one that
// erases the line. A fast listing shows nothing.
func (a *app) showProgress() (update func(read, found int), erase func()) {
	last, shown := time.Now(), false
	update = func(read, found int) {
		if time.Since(last) >= firstProgress {
			last, shown = time.Now(), true
			fmt.Fprintf(a.err, eraseLine+"redlatch: read %d of %d locks", read, found)
		}
	}
	return update, func() {
		if shown {
			fmt.Fprint(a.err, eraseLine)
		}
	}
}

func (a *app) list(ctx context.Context, locks *redlatch.Locker, o inventory.Options) (inventory.Result, error) {
	if a.err == os.Stderr && isTerminal(os.Stderr) && a.wantsLiveOutput() {
		update, erase := a.showProgress()
		defer erase()
		o.Progress = update
	}
	found, err := inventory.List(ctx, locks, o)
	if errors.Is(err, inventory.ErrStalled) {
		err = noResponse(inventory.StallTimeout)
	}
	return found, err
}

// emptyText describes an empty result, naming the filters that were used.
func (o *lsOptions) emptyText(someUnread bool) string {
	text := "no locks"
	if someUnread {
		text = "no readable locks"
	}
	if o.OlderThan > 0 {
		text += " older than " + duration.Format(o.OlderThan)
	}
	for _, filter := range [][2]string{
		{" under ", o.Prefix}, {" in state ", strings.Join(o.States, " or ")}, {" with owner ", o.Owner}, {" from host ", o.Host},
	} {
		if filter[1] != "" {
			text += filter[0] + lease.Printable(filter[1])
		}
	}
	return text
}

// unreadText explains why part of the list is missing.
func unreadText(err error) string {
	var fault *driver.Fault
	if errors.As(err, &fault) && (fault.Kind == driver.Unavailable || inventory.IsMinority(err)) {
		return fault.Error() // only some servers failed, so do not call the store unavailable
	}
	return explain(err).msg
}

type listJSON struct {
	Schema     string     `json:"schema"`
	Locks      []lockJSON `json:"locks"`
	More       bool       `json:"more"`    // --limit left some out
	Partial    bool       `json:"partial"` // some could not be read
	Unread     []string   `json:"unread"`  // why
	Store      string     `json:"store"`
	ObservedAt stamp      `json:"observed_at"`
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return strconv.Itoa(n) + " " + what + "s"
}
