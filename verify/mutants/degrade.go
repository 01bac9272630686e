package mutants

// degradeMutants remove protections from the fallback store.
var degradeMutants = []Mutant{
	{
		Name: "a degraded hold continues despite a holder on the primary",
		Mark: "degraded-hold-ends", Old: "		return lostTo(primary), nil\n", New: "		return s.grantDegraded(ctx, name, k, local, request.Fence, errPrimaryDown), nil\n",
		Dir: "degrade", Run: "TestDegradedHoldIsLostToPrimaryHolder",
	},
	{
		Name: "a lost hold frees the host lock before its holder is notified",
		Mark: "loser-keeps-host-lock", Old: "			s.withLock(func() { k.lost = &st })\n", New: "			s.withLock(func() { k.lost = &st })\n			_, _ = s.local.Leave(ctx, name, k.c.ID, 0, lease.Seal{})\n",
		Dir: "degrade", Run: "TestLostDegradedHoldKeepsTheHostLock",
	},
	{
		Name: "a rejection by the primary is treated as an outage",
		Mark: "refusal-is-no-outage", Old: "driver.Outage(err)", New: "err != nil",
		Dir: "degrade", Run: "TestPermissionErrorDoesNotFallBack",
	},
	{
		Name: "an unrecognized error is treated as an outage",
		Mark: "unrecognized-is-no-outage", Old: " && !f.Unrecognized", New: "",
		Dir: "degrade", Run: "TestOnlyRecognizedOutageFallsBack",
	},
	{
		Name: "a full hold is renewed without the primary",
		Mark: "whole-hold-ends", Old: "	case primary.Err != nil || primary.State != lease.Held:\n", New: "	case primary.Err != nil:\n		return local\n	case primary.State != lease.Held:\n",
		Dir: "degrade", Run: "TestFullHoldExpiresDuringOutage|TestRandomOutages",
	},
	{
		Name: "an unacknowledged claim is left on the primary",
		Mark: "unanswered-claim-left", Old: "	if primary == 0 && sent {\n", New: "	if false && sent {\n",
		Dir: "degrade", Run: "TestUnacknowledgedJoinIsRolledBack",
	},
	{
		Name: "a degraded hold uses its local ticket as the fence",
		Mark: "degraded-fence", Old: "		k.ticket = fence\n", New: "		k.ticket = local.Ticket\n",
		Dir: "degrade", Run: "TestRandomOutages",
	},
	{
		Name: "a degraded hold is not marked",
		Mark: "degraded-mark", Old: "	st.Ticket, st.Degraded = k.ticket, cause\n	s.mu.Unlock()", New: "	st.Ticket = k.ticket\n	s.mu.Unlock()",
		Dir: "degrade", Run: "TestOutageFallsBackToHostLock|TestRandomOutages",
	},
	{
		Name: "a wait timeout is treated as an outage",
		Mark: "ended-wait-no-outage", Old: "			timeout = s.o.Patience\n", New: "",
		Dir: "degrade", Run: "TestWaitTimeoutDoesNotFallBack",
	},
	{
		Name: "an abandoned hold is never removed",
		Mark: "silent-hold-forgotten", Old: "		s.sweep()\n", New: "",
		Dir: "degrade", Run: "TestAbandonedHoldsDoNotLeak",
	},
}
