package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	billingScript = "../../../examples/billing/billing.sh"
	billingPage   = "docs/command/cron.md"
	billingTimes  = "0 6 1 * *"  // of the script's crontab
	changedTimes  = "0 7 28 * *" // of the page's command for a change

	operatorPath = "PATH=/usr/local/bin:/usr/bin:/bin"
)

// billing is the example's monthly job on one host. Its methods take the time on the host's clock.
type billing struct {
	t     *testing.T
	host  cronHost
	store string
	log   string // has a line for each month that was billed
}

// deployBilling follows the example on 25 November 2026, which the previous system has billed.
func deployBilling(t *testing.T) billing {
	b := billing{t, newCronHost(t), redisURL(t), fileWith(t, "")}
	b.host.install("srv/billing.sh", contentsOf(t, billingScript))
	b.host.install("srv/bill.sh", fmt.Sprintf("#!/bin/sh\n[ ! -e failing ] && echo \"$1\" >>%q\n", b.log))
	b.step("2026-11-25 12:00", "--slot 2026-11").want(0)
	return b
}

func (b billing) shell(now, command string, variables ...string) *proc {
	b.t.Helper()
	at, err := time.Parse("2006-01-02 15:04", now)
	if err != nil {
		b.t.Fatal(err)
	}
	return b.host.shell(at, append(variables, urlVariable+"="+b.store), command, "")
}

// instruction returns the first indented line of the script's comments that contains the given text.
func (b billing) instruction(containing string) string {
	b.t.Helper()
	for line := range strings.Lines(contentsOf(b.t, billingScript)) {
		if command, indented := strings.CutPrefix(line, "#   "); indented && strings.Contains(command, containing) {
			return command
		}
	}
	b.t.Fatalf("%s has no instruction with %q", billingScript, containing)
	return ""
}

// step runs the script's instruction that contains the given text, as an operator.
func (b billing) step(now, containing string, replacements ...string) *proc {
	b.t.Helper()
	commands := strings.NewReplacer(replacements...).Replace(b.instruction(containing))
	return b.shell(now, commands, operatorPath)
}

// start runs the script's crontab entry, edited to have the given times.
func (b billing) start(now, times string) *proc {
	b.t.Helper()
	text := strings.ReplaceAll(b.instruction(billingTimes+" /"), billingTimes, times)
	return b.shell(now, parseCrontab(b.t, text).entries[0].command)
}

func (b billing) wantBilled(months ...string) {
	b.t.Helper()
	if billed := strings.Fields(contentsOf(b.t, b.log)); !slices.Equal(billed, months) {
		b.t.Fatalf("billed %q, want %q", billed, months)
	}
}

func TestDeployingBillingRepeatsNoMonth(t *testing.T) {
	t.Parallel()
	b := deployBilling(t)
	b.start("2026-11-25 12:05", billingTimes).want(0) // as after a reboot
	b.wantBilled()
	b.start("2026-12-01 06:00", billingTimes).want(0)
	b.wantBilled("2026-12")
}

func TestChangingBillingRepeatsNoMonth(t *testing.T) {
	t.Parallel()
	b := deployBilling(t)
	b.shell("2026-11-25 12:05", manualBlock(t, billingPage, changedTimes), operatorPath).want(0)
	if expected := jobsOf(t, b.store, "billing")[0].Schedule; expected == nil || expected.Cron != changedTimes {
		t.Errorf("the job is expected at %+v, want %q", expected, changedTimes)
	}
	b.start("2026-11-25 12:10", changedTimes).want(0) // counts for 28 October
	b.start("2026-11-28 07:00", changedTimes).want(0)
	b.wantBilled()

	b.start("2026-12-01 06:00", billingTimes).want(0) // on a host that was not edited
	b.start("2026-12-28 07:00", changedTimes).want(0)
	b.start("2027-01-28 07:00", changedTimes).want(0)
	b.wantBilled("2026-12", "2027-01")
}

func TestBackfillBillsOnlyAMissedMonth(t *testing.T) {
	t.Parallel()
	const backfill = "billing.sh 2026-12"
	b := deployBilling(t)
	b.shell("2026-12-01 05:00", "touch failing").want(0)
	b.start("2026-12-01 06:00", billingTimes).want(1)
	b.step("2026-12-02 09:00", backfill).want(1)
	b.shell("2026-12-31 12:00", "rm failing").want(0)
	b.start("2027-01-01 06:00", billingTimes).want(0)
	b.wantBilled("2027-01")

	for range 2 {
		b.step("2027-01-05 09:00", backfill).want(0)
	}
	b.step("2027-01-05 09:00", backfill, "2026-12", "2027-01").want(0)
	b.wantBilled("2027-01", "2026-12")
	if runs := jobsOf(t, b.store, "billing")[0].Runs; len(runs) != 2 {
		t.Errorf("the history has %d runs, want only the two scheduled ones", len(runs))
	}
}

func TestRepeatingTheCrontabCommandClearsAFailure(t *testing.T) {
	t.Parallel()
	b := deployBilling(t)
	b.shell("2026-12-01 05:00", "touch failing").want(0)
	b.start("2026-12-01 06:00", billingTimes).want(1)
	start(t, b.store, "history", "--failed").want(1)
	b.shell("2026-12-02 08:00", "rm failing").want(0)
	b.start("2026-12-02 09:00", billingTimes).want(0)
	start(t, b.store, "history", "--failed").want(0)
	b.wantBilled("2026-12")
}

func TestBillingScriptFailsWithoutAMonth(t *testing.T) {
	t.Parallel()
	b := deployBilling(t)
	if p := b.shell("2026-12-01 06:00", "/srv/billing.sh"); p.code() == 0 {
		t.Errorf("the script succeeded: %s", p.err.String())
	}
	b.wantBilled()
}
