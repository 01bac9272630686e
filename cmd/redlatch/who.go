package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
)

func (a *app) whoCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "who NAME",
		Aliases: []string{"show"},
		Short:   "show a lock's holders and waiters",
		Example: `redlatch who nightly/report
redlatch who --json nightly/report`,
		Long: `If NAME is free, also show the once jobs that lock NAME@PERIOD. A NAME that starts with /
refers to the FILE of redlatch flock.

For a command run by redlatch, the process ID is that of redlatch. Less is known about
holders that use another library. Redis reports when a lease expires, but not its TTL or
last renewal. Control characters in names and notes are escaped.`,
		Annotations:       map[string]string{exitCodes: queryCodes},
		Args:              lookedAt,
		ValidArgsFunction: a.completeNames,
		RunE: func(_ *cobra.Command, args []string) error {
			a.readOnly = true
			return a.withLocker(redlatch.Config{}, func(ctx context.Context, locks *redlatch.Locker, store string) error {
				s, err := a.lookup(ctx, locks, args[0])
				if err != nil {
					return err
				}
				if a.json {
					a.document(a.out, a.statusJSON(s, store))
					return nil
				}
				fmt.Fprint(a.out, statusPage(s))
				for _, why := range a.unread() {
					a.warn("no response from %s", why)
				}
				return nil
			})
		},
	}
}

// unread is which servers of several did not answer, and why.
func (a *app) unread() (all []string) {
	if a.away == nil {
		return nil
	}
	if away := a.away(); away != nil {
		for _, n := range away.Nodes {
			all = append(all, a.scrub(n.Node+": "+n.Err.Error()))
		}
	}
	return all
}

// statusPage formats a lock, or the once jobs running under its name, followed by past periods.
func statusPage(s *inventory.Status) string {
	shown := s.Running
	if len(shown) == 0 {
		shown = []inventory.Lock{s.Lock}
	}
	var b strings.Builder
	for _, l := range shown {
		b.WriteString(whoPage(l.Name, &l.Queue))
	}
	for _, p := range s.Periods {
		if !slices.ContainsFunc(shown, func(l inventory.Lock) bool { return l.Name == p.Name }) {
			fmt.Fprintf(&b, "  %-8s %s is %s\n", "once", lease.Printable(p.Name), busyText(&p.Queue))
		}
	}
	return b.String()
}

// whoPage formats one lock.
func whoPage(name string, q *lease.Queue) string {
	var b strings.Builder
	line := func(title, format string, args ...any) {
		fmt.Fprintf(&b, "  %-8s %s\n", title, fmt.Sprintf(format, args...))
	}
	holders, waiters := q.Holders(), q.Waiters()
	name = lease.Printable(name)
	switch state := inventory.State(q); state {
	case inventory.Free:
		fmt.Fprintf(&b, "%s is free\n", name)
	case inventory.Sealed:
		fmt.Fprintf(&b, "%s is %s\n", name, sealedText(q.Seal()))
	default:
		fmt.Fprintf(&b, "%s is %s%s\n", name, strings.ToUpper(state), sharedText(holders))
	}
	for _, e := range holders {
		if e.Foreign != "" {
			line("holder", "%s", whoText(e.Owner, e.Foreign))
			line("lease", "%s", leaseText(e, q.Now))
			continue
		}
		line("holder", "%s", holderLine(e.Owner))
		line("since", "%s  (%s ago)     lease %s", e.Granted.UTC().Format("2006-01-02 15:04:05 UTC"), duration.Format(q.Now.Sub(e.Granted)), leaseText(e, q.Now))
		fence := fmt.Sprint(e.Ticket)
		if e.Room > 0 {
			fence += fmt.Sprintf("  (its goroutines use %d to %d)", e.Ticket-uint64(e.Room), e.Ticket)
		}
		if len(e.Owner.Labels) > 0 {
			fence += "        labels " + labelsText(e.Owner.Labels)
		}
		line("fence", "%s", fence)
		if e.Owner.Note != "" {
			line("note", "%s", lease.Printable(e.Owner.Note))
		}
	}
	if len(waiters) > 0 {
		var texts []string
		for _, e := range waiters {
			texts = append(texts, fmt.Sprintf("%s (%s)", lease.Printable(e.Owner.Name), duration.Format(q.Now.Sub(e.Joined))))
		}
		line("waiting", "%s", strings.Join(texts, ", "))
	}
	return b.String()
}

func holderLine(o lease.Owner) string {
	parts := []string{lease.Printable(o.Name)}
	if o.Host != "" && !strings.HasSuffix(o.Name, "@"+o.Host) {
		parts = append(parts, "on "+lease.Printable(o.Host))
	}
	if o.PID != 0 {
		parts = append(parts, o.Process())
	}
	if o.Command != "" {
		parts = append(parts, lease.Printable(o.Command))
	}
	return strings.Join(parts, "  ")
}

// leaseText is how long a lease is and how much of it is left.
func leaseText(e lease.Entry, now time.Time) string {
	if e.Expires.IsZero() {
		return "never expires"
	}
	var parts []string
	if inventory.HasTTL(e, now) {
		parts = append(parts, duration.Format(e.TTL))
	}
	parts = append(parts, duration.Format(e.Expires.Sub(now))+" left")
	if at := inventory.RenewedAt(e, now); !at.IsZero() {
		parts = append(parts, "renewed "+duration.Format(now.Sub(at))+" ago")
	}
	return strings.Join(parts, ", ")
}

func labelsText(labels map[string]string) string {
	var texts []string
	for k, v := range labels {
		texts = append(texts, lease.Printable(k+"="+v))
	}
	slices.Sort(texts)
	return strings.Join(texts, " ")
}
