package mutants

// doubtMutants break the handling of lost responses and the errors reported to callers.
var doubtMutants = []Mutant{
	{
		Name: "LockAll acquires in the caller's order",
		Mark: "lock-order", Old: "	slices.Sort(names)\n", New: "",
		Dir: "verify/cases", Run: "TestRW07",
	},
	{
		Name: "a failed LockAll keeps some locks",
		Mark: "all-or-nothing", Old: "errors.Join(err, all.unlock(&sealRequest{unused: true}))", New: "errors.Join(err)",
		Dir: "verify/cases", Run: "TestRW07",
	},
	{
		Name: "a failed release is not retried",
		Mark: "release-error", Old: "h.l.retrier.release(h.caller, h.entry.Name, h.entry.ID, seal, end)", New: "",
		Dir: ".", Run: "TestRule4",
	},
	{
		Name: "a seal that arrived too late is reported as applied",
		Mark: "seal-result", Old: "!h.sealApplied(seal, st.Seal)", New: "false",
		Dir: ".", Run: "TestSealEndsTheWaitWithSealFail|TestSealAndUnseal|TestSealIsAppliedOrReportsALoss|TestLostHoldCannotSeal|TestHoldCannotSealAfterTrustEnds|TestAnotherHoldersSealIsNotSuccess|TestLateSealAfterTakeoverReportsUnsealed|TestSealAfterAFailedUnlock|TestSealAcknowledgesABreak|TestMergedSealCountsForEveryReader",
	},
	{
		Name: "a release that outlasts the lease is reported as a loss",
		Mark: "release-result", Old: "(late || !first ||", New: "(late && false || !first ||",
		Dir: ".", Run: "TestSealEndsTheWaitWithSealFail|TestSealAndUnseal|TestSealIsAppliedOrReportsALoss|TestLostHoldCannotSeal|TestHoldCannotSealAfterTrustEnds|TestAnotherHoldersSealIsNotSuccess|TestLateSealAfterTakeoverReportsUnsealed|TestSealAfterAFailedUnlock|TestSealAcknowledgesABreak|TestMergedSealCountsForEveryReader",
	},
	{
		Name: "only two of many broken readers learn who broke the lock",
		Mark: "broken-readers-told", Old: "		by = &st.Seal //", New: "		_ = by //",
		Dir: ".", Run: "TestRule10",
	},
	{
		Name: "a lost hold seals the lock",
		Mark: "lost-hold-no-seal", Old: " && h.release.trusted", New: "",
		Dir: ".", Run: "TestSealEndsTheWaitWithSealFail|TestSealAndUnseal|TestSealIsAppliedOrReportsALoss|TestLostHoldCannotSeal|TestHoldCannotSealAfterTrustEnds|TestAnotherHoldersSealIsNotSuccess|TestLateSealAfterTakeoverReportsUnsealed|TestSealAfterAFailedUnlock|TestSealAcknowledgesABreak|TestMergedSealCountsForEveryReader",
	},
	{
		Name: "a failed LockAll seals some locks",
		Mark: "all-seals-undone", Old: "requested.unused", New: "false",
		Dir: ".", Run: "TestLockAllTakesAllOrNone|TestFailedLockAllLeavesNoSeals|TestLockAllIsReentrantInEachName|TestLockAllCannotDeadlock|TestLockAllEndsWhenOneIsLost|TestLockAllCanBeUnlockedAgain",
	},
	{
		Name: "a hold's start time is taken from its lease",
		Mark: "hold-begins-late", Old: "e.keeper.Began(now)", New: "_ = now",
		Dir: ".", Run: "TestHoldLimitsCountFromAcquisition",
	},
	{
		Name: "a release runs on the cancelled context",
		Mark: "release-own-context", Old: "h.l.leaveDeadline.context(h.caller)", New: "h.context()",
		Dir: ".", Run: "TestRule4",
	},
	{
		Name: "a refused claim is not withdrawn although a duplicate is possible",
		Mark: "refused-late-leave", Old: " && st.Once", New: "",
		Dir: ".", Run: "TestRule5BusyClaimIsWithdrawnOnlyIfDuplicatesArePossible",
	},
	{
		Name: "a failed acquire leaves its claim behind",
		Mark: "failed-acquire-leaves", Old: "&& owes {", New: "&& owes && false {",
		Dir: ".", Run: "TestRule5",
	},
	{
		Name: "a failed acquire gives up after one leave",
		Mark: "leave-retries", Old: "!done", New: "!done && false",
		Dir: ".", Run: "TestRule5|TestRule4",
	},
	{
		Name: "a retry of an applied release is reported as a loss",
		Mark: "release-result", Old: "(late || !first || !st.Once && st.Holder == nil)", New: "late && false",
		Dir: ".", Run: "TestRule5",
	},
	{
		Name: "a release that finds another holder succeeds",
		Mark: "release-result", Old: "case h.release.trusted && (late || !first || !st.Once && st.Holder == nil):", New: "case late, true:",
		Dir: ".", Run: "TestRule5",
	},
	{
		Name: "a first release attempt that finds no lock succeeds",
		Mark: "release-result", Old: "!st.Once && st.Holder == nil)", New: "st.Holder == nil)",
		Dir: ".", Run: "TestRule5",
	},
	{
		Name: "releasing a lost hold uses the full timeout",
		Mark: "lost-hold-release-time", Old: "timeout = lostReleaseTimeout", New: "",
		Dir: ".", Run: "TestRule4",
	},
	{
		Name: "a timeout is reported as ErrHeld",
		Mark: "silence-is-not-held", Old: "ErrUnavailable", New: "ErrHeld",
		Dir: ".", Run: "TestRule6",
	},
	{
		Name: "a permission error is reported as ErrUnavailable",
		Mark: "denied-kind", Old: "		kind = ErrDenied\n", New: "",
		Dir: ".", Run: "TestRule6",
	},
	{
		Name: "a call to an unresponsive server ignores its context",
		Mark: "call-deadline", Old: "case <-ctx.Done():", New: "case <-make(chan struct{}):",
		Dir: "redisstore", Run: "TestACallToAStoppedServer",
	},
	{
		Name: "a notice ends a hold without confirmation",
		Mark: "notice-is-no-proof", Old: "out.State != lease.Held", New: "true",
		Dir: ".", Run: "TestNoticeAloneDoesNotEndAHold|TestRevalidationIsRetried",
	},
	{
		Name: "a notice extends the lease",
		Mark: "notice-no-renewal", Old: "s.minTTL", New: "e.keeper.TTL()",
		Dir: ".", Run: "TestNoticeAloneDoesNotEndAHold|TestRevalidationIsRetried",
	},
	{
		Name: "a broken holder does not receive the reason",
		Mark: "break-reason", Old: "if loss.Why != lease.Broken && by != nil && by.By != \"\" {", New: "if false {",
		Dir: ".", Run: "TestBrokenHoldEndsImmediatelyWithTheReason",
	},
	{
		Name: "a loss has no reason",
		Mark: "loss-reason", Old: "	case lease.Broke(victim, id):\n", New: "	case victim == \"\":\n",
		Dir: ".", Run: "TestRule10",
	},
	{
		Name: "a join succeeds after its claim has left",
		Mark: "early-leave-remembered", Old: "		q.SetLeft(id, q.Now.Add(Tombstone))\n", New: "",
		Dir: "memstore", Run: "TestConformance",
	},
	{
		Name: "a renewal recreates a lost lock",
		Mark: "renewal-never-creates", Old: "local held, share = holds(id)\n", New: "if not value then\n  redis.call('SET', lock, token, 'PX', ttl)\n  value = token\nend\nlocal held, share = holds(id)\n",
		Dir: "redisstore", Run: "TestARenewalNever",
	},
	{
		Name: "a waiter does not poll when the holder's lease expires",
		Mark: "wake-at-lease-end", Old: "	return min(left, fallbackPoll)", New: "	return time.Hour + min(left, fallbackPoll)",
		Dir: "redisstore", Run: "TestALostMessage|TestDeadHolderIsDetectedAtExpiry",
	},
	{
		Name: "a connection error at the deadline is reported as an outage",
		Mark: "cancelled-wait", Old: "	if end, ok := ctx.Deadline(); ok && err != nil && !time.Now().Before(end) {\n", New: "	if false {\n\t\t_ = err\n",
		Dir: ".", Run: "TestFailureAtTheDeadlineReturnsErrHeld",
	},
	{
		Name: "Close does not wait for an in-flight release",
		Mark: "close-waits-for-release", Old: "l.releases.Wait()", New: "",
		Dir: ".", Run: "TestCloseWaitsForAnUnlock",
	},
	{
		Name: "release retries ignore unacknowledged renewals",
		Mark: "release-until-lease-end", Old: "	k.ends = max(", New: "	_ = max(",
		Dir: ".", Run: "TestReleaseIsRetriedWhileTheLeaseMayExist",
	},
	{
		Name: "withdrawal after a long wait stops one lease after the join",
		Mark: "long-wait-leave", Old: "	if a.Looks > 1 {", New: "		if false {",
		Dir: ".", Run: "TestCanceledLongWaitLeavesNoClaim",
	},
	{
		Name: "a rejected TTL is requested by every later renewal",
		Mark: "refused-renewal-once", Old: "Asked(sent, ttl)", New: "Raise(ttl)",
		Dir: ".", Run: "TestRejectedRenewalChangesNothing",
	},
	{
		Name: "Resume accepts a late response",
		Mark: "late-resume", Old: "!terms.Sufficient(st.Asked, terms.TTL, now)", New: "false",
		Dir: ".", Run: "TestResumeRejectsALateResponse",
	},
	{
		Name: "a waiter times out without a final poll",
		Mark: "final-poll", Old: "cancel != nil", New: "false",
		Dir: ".", Run: "TestRule9WaiterPolls",
	},
	{
		Name: "a panic in the observer leaks the lock",
		Mark: "observer-panic", Old: "held.discard()", New: "",
		Dir: ".", Run: "TestRecoveredObserverPanic",
	},
}
