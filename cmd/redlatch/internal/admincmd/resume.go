package admincmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/admin"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// resumeJSON is the redlatch.resume/v1 document.
type resumeJSON struct {
	Schema    string        `json:"schema"`
	Pattern   string        `json:"pattern"`
	Outcome   string        `json:"outcome"`   // resumed or not_paused
	Remaining []*view.Pause `json:"remaining"` // other pauses of the same jobs
	Store     string        `json:"store"`
}

// Resume returns the resume command.
func Resume(a *app.App) *cobra.Command {
	var owner string
	cmd := &cobra.Command{
		Use:   "resume NAME|PREFIX/",
		Short: "end a pause",
		Example: `redlatch resume nightly/
redlatch resume nightly/report`,
		Long: `End the pause of exactly this name or prefix, whoever set it. Other pauses of the same
jobs remain, and are listed. Runs that were skipped are not repeated.`,
		Annotations: map[string]string{help.ExitCodesKey: `  0  the pause was ended, or there was none
 64  invalid flag, name or store URL
 69  the store is unavailable; the outcome is unknown
 70  internal error
 75  the pause of an enclosing prefix still applies
 77  the store denied access
 78  the configuration is invalid`},
		Args:              flags.NameOrPrefix,
		ValidArgsFunction: a.CompletePauses,
		RunE:              func(_ *cobra.Command, args []string) error { return resume(a, args[0], owner) },
	}
	f := cmd.Flags()
	f.StringVar(&owner, "owner", "", "identify yourself as `WHO` (default user@host)")
	help.Group(f, "Pause", "owner")
	a.AddAuditLogFlag(f)
	return cmd
}

func resume(a *app.App, pattern, owner string) error {
	return a.WithLocker(redlatch.Config{Owner: redlatch.Owner{Name: owner}}, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		record, err := a.Operator(locks, store).Resume(ctx, pattern)
		if err != nil {
			return err
		}
		// Including NAME/ helps an operator who omitted the slash.
		remaining := overlapping(a.ReadPauses(ctx, jobstate.Of(locks)), strings.TrimSuffix(pattern, "/")+"/")
		if remaining.Match(pattern) != nil {
			a.ExitCode = exit.Held
		}
		switch {
		case a.JSON:
			a.PrintJSON(a.Stdout, resumeJSON{"redlatch.resume/v1", pattern, record.Outcome, view.NewPauses(remaining), store})
			return nil
		case record.Outcome == admin.Resumed:
			a.Infof("ended the pause of %s", lease.Printable(pattern))
		default:
			a.Infof("no pause is set for %s", lease.Printable(pattern))
		}
		for _, p := range remaining {
			a.Warnf("%s is still paused %s; %s", lease.Printable(p.Pattern), view.PauseText(&p), view.ResumeHint(p.Pattern))
		}
		return nil
	})
}

// overlapping returns the rules that can match a name with the given prefix.
func overlapping(rules jobstate.Pauses, prefix string) (found jobstate.Pauses) {
	for _, p := range rules {
		if p.Matches(prefix) || strings.HasPrefix(p.Pattern, prefix) {
			found = append(found, p)
		}
	}
	return found
}
