package admincmd

import (
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/admin"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
)

// Audit returns the audit command.
func Audit(a *app.App) *cobra.Command {
	o := admin.AuditQuery{Limit: 50}
	cmd := &cobra.Command{
		Use:   "audit [NAME]",
		Short: "show who broke locks and why",
		Example: `redlatch audit
redlatch audit nightly/report
redlatch audit --json --limit 1000 | jq .reason`,
		Long: `Show the most recent records, newest last, from the log that redlatch break writes. Set
the file with --audit-log, REDLATCH_AUDIT_LOG or audit_log in the configuration. The
log is local: it does not include locks broken from other hosts. --json prints one
record per line, as stored.`,
		Annotations: map[string]string{help.ExitCodesKey: "  0  success, even if the log is empty\n 64  invalid flag, or no log is configured\n 70  the log cannot be read\n 78  the configuration is invalid"},
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return flags.OneName(cmd, args)
		},
		RunE: func(_ *cobra.Command, args []string) error {
			if o.Limit < 1 {
				return exit.Usagef("--limit %d is not positive", o.Limit)
			}
			o.Name = strings.Join(args, "")
			return audit(a, &o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Path, "audit-log", "", "read the log from `FILE`")
	f.IntVar(&o.Limit, "limit", o.Limit, "show the last `N` records")
	help.Group(f, "Output", "audit-log", "limit")
	return cmd
}

func audit(a *app.App, o *admin.AuditQuery) error {
	if o.Path == "" {
		f := exit.Usagef("no audit log is configured")
		f.Hint = "set --audit-log, REDLATCH_AUDIT_LOG or audit_log in the configuration, for both break and audit; break also writes to the system log"
		return f
	}
	records, damaged, err := admin.ReadAudit(o)
	if err != nil {
		return exit.Internalf("the audit log cannot be read: %v", err)
	}
	switch {
	case a.JSON:
		for _, r := range records {
			fmt.Fprintln(a.Stdout, view.JSON(r.Line))
		}
	case len(records) == 0:
		a.Infof("no records%s in %s", nameSuffix(o.Name), o.Path)
	default:
		fmt.Fprint(a.Stdout, auditTable(records))
	}
	if damaged > 0 {
		a.Warnf("skipped %s of %s that cannot be read", view.Count(damaged, "line"), o.Path)
	}
	return nil
}

func nameSuffix(name string) string {
	if name == "" {
		return ""
	}
	return " of " + lease.Printable(name)
}

func auditTable(records []admin.AuditEntry) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "AT\tNAME\tBROKEN BY\tHELD BY\tFENCE\tHOW\tREASON")
	for _, r := range records {
		holder := "-"
		if r.Old != nil {
			holder = view.OrDash(lease.Printable(r.Old.Owner))
		}
		cells := []string{
			r.At, r.Name, r.By.User, holder, strconv.FormatUint(r.Fence, 10), view.OrDash(r.Mode), view.OrDash(r.Reason),
		}
		for i := range cells {
			cells[i] = lease.Printable(cells[i])
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // a strings.Builder cannot fail
	var out strings.Builder
	for line := range strings.Lines(b.String()) {
		out.WriteString(strings.TrimRight(line, " \n") + "\n")
	}
	return out.String()
}
