package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/lease"
)

// auditOptions are the flags of audit.
type auditOptions struct {
	name  string
	log   string
	limit int
}

func (a *app) auditCommand() *cobra.Command {
	o := auditOptions{limit: 50}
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
		Annotations: map[string]string{exitCodes: "  0  success, even if the log is empty\n 64  invalid flag, or no log is configured\n 70  the log cannot be read\n 78  the configuration is invalid"},
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return oneName(cmd, args)
		},
		RunE: func(_ *cobra.Command, args []string) error {
			if o.limit < 1 {
				return usage("--limit %d is not positive", o.limit)
			}
			o.name = strings.Join(args, "")
			return a.audit(&o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.log, "audit-log", "", "read the log from `FILE`")
	f.IntVar(&o.limit, "limit", o.limit, "show the last `N` records")
	group(f, "Output", "audit-log", "limit")
	return cmd
}

func (a *app) audit(o *auditOptions) error {
	if o.log == "" {
		f := usage("no audit log is configured")
		f.next = "set --audit-log, REDLATCH_AUDIT_LOG or audit_log in the configuration, for both break and audit; break also writes to the system log"
		return f
	}
	records, damaged, err := readAudit(o)
	if err != nil {
		return internal("the audit log cannot be read: %v", err)
	}
	switch {
	case a.json:
		for _, r := range records {
			fmt.Fprintln(a.out, encode(r.line))
		}
	case len(records) == 0:
		a.info("no records%s in %s", of(o.name), o.log)
	default:
		fmt.Fprint(a.out, auditTable(records))
	}
	if damaged > 0 {
		a.warn("skipped %s of %s that cannot be read", count(damaged, "line"), o.log)
	}
	return nil
}

func of(name string) string {
	if name == "" {
		return ""
	}
	return " of " + lease.Printable(name)
}

// audited is a record as it was read. A newer release may have written more into the line.
type audited struct {
	line json.RawMessage
	auditRead
}

type auditRead struct {
	Schema string
	At     string
	Name   string
	By     byJSON
	Old    *struct{ Owner, Host, Command string }
	Fence  uint64
	Reason string
	Mode   string
}

// maxAuditLine is the size limit of one line of an audit log. The log itself has no limit.
const maxAuditLine = 4 << 20

// readAudit returns the most recent matching records. A missing log has none.
func readAudit(o *auditOptions) (records []audited, damaged int, err error) {
	f, err := os.Open(o.log)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	lines := bufio.NewReaderSize(f, maxAuditLine)
	for number := 1; ; number++ {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			return nil, 0, fmt.Errorf("%s: line %d exceeds the limit of %d MiB", o.log, number, maxAuditLine>>20)
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, 0, err
		}
		if text := strings.TrimSpace(string(line)); text != "" {
			r := audited{line: json.RawMessage(text)}
			switch bad := json.Unmarshal(r.line, &r.auditRead); {
			case bad != nil || r.Schema != auditSchema:
				damaged++
			case o.name == "" || r.Name == o.name:
				records = append(records, r)
			}
		}
		if err != nil {
			break
		}
		if len(records) > 2*o.limit { // however long the log is
			records = slices.Delete(records, 0, len(records)-o.limit)
		}
	}
	return records[max(len(records)-o.limit, 0):], damaged, nil
}

func auditTable(records []audited) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "AT\tNAME\tBROKEN BY\tHELD BY\tFENCE\tHOW\tREASON")
	for _, r := range records {
		holder := "-"
		if r.Old != nil {
			holder = dash(lease.Printable(r.Old.Owner))
		}
		cells := []string{
			r.At, r.Name, r.By.User, holder, strconv.FormatUint(r.Fence, 10), dash(r.Mode), dash(r.Reason),
		}
		for i := range cells {
			cells[i] = lease.Printable(cells[i])
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // into a string
	var out strings.Builder
	for line := range strings.Lines(b.String()) {
		out.WriteString(strings.TrimRight(line, " \n") + "\n")
	}
	return out.String()
}
