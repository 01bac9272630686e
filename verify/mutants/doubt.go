package mutants

// doubtMutants break the handling of lost responses and the errors reported to callers.
var doubtMutants = []Mutant{
	{
		Name: "several locks are taken in the caller's order", Rule: "5 all or none",
		Mark: "lock-order", Old: "	slices.Sort(names)\n", New: "",
		Dir: "verify/cases", Run: "TestRW07",
	},
	{
		Name: "who does not get all of several locks keeps some", Rule: "5 all or none",
		Mark: "all-or-nothing", Old: "errors.Join(err, all.unlock(&sealRequest{unused: true}))", New: "errors.Join(err)",
		Dir: "verify/cases", Run: "TestRW07",
	},
	{
		Name: "a release that failed is forgotten", Rule: "6.4",
		Mark: "release-error", Old: "h.l.retrier.release(h.caller, h.entry.Name, h.entry.ID, seal, end)", New: "",
		Dir: ".", Run: "TestRule4",
	},
	{
		Name: "a seal that came too late is there", Rule: "6.4",
		Mark: "seal-result", Old: "!h.sealApplied(seal, st.Seal)", New: "false",
		Dir: ".", Run: "TestASeal",
	},
	{
		Name: "a release that took longer than the lease is a lost lock", Rule: "6.4",
		Mark: "release-result", Old: "(late || !first ||", New: "(late && false || !first ||",
		Dir: ".", Run: "TestASeal",
	},
	{
		Name: "of many readers that are broken two are told by whom", Rule: "6.10",
		Mark: "broken-readers-told", Old: "		by = &st.Seal //", New: "		_ = by //",
		Dir: ".", Run: "TestRule10",
	},
	{
		Name: "a hold that was lost closes the name", Rule: "6.4",
		Mark: "lost-hold-no-seal", Old: " && h.release.trusted", New: "",
		Dir: ".", Run: "TestASeal",
	},
	{
		Name: "who does not get all of several locks closes some", Rule: "5 all or none",
		Mark: "all-seals-undone", Old: "requested.unused", New: "false",
		Dir: ".", Run: "TestLockAll",
	},
	{
		Name: "a hold begins with its lease, which may be old", Rule: "6.1",
		Mark: "hold-begins-late", Old: "e.keeper.Began(now)", New: "_ = now",
		Dir: ".", Run: "TestAHoldBegins",
	},
	{
		Name: "a release runs on the cancelled context", Rule: "6.4",
		Mark: "release-own-context", Old: "h.l.leaveDeadline.context(h.caller)", New: "h.context()",
		Dir: ".", Run: "TestRule4",
	},
	{
		Name: "whoever is refused late leaves, where no copy can come", Rule: "6.5",
		Mark: "refused-late-leave", Old: "(st.Once || now.Sub(a.Sent) < sentOnce)", New: "now.Sub(a.Sent) < sentOnce",
		Dir: ".", Run: "TestRule5ARefusal",
	},
	{
		Name: "a failed acquire leaves its claim behind", Rule: "6.5",
		Mark: "failed-acquire-leaves", Old: "&& owes {", New: "&& owes && false {",
		Dir: ".", Run: "TestRule5",
	},
	{
		Name: "a failed acquire gives up after one leave", Rule: "6.5",
		Mark: "leave-retries", Old: "!done", New: "!done && false",
		Dir: ".", Run: "TestRule5|TestRule4",
	},
	{
		Name: "a release that was carried out and asked again is a loss", Rule: "6.5",
		Mark: "release-result", Old: "(late || !first || !st.Once && st.Holder == nil)", New: "late && false",
		Dir: ".", Run: "TestRule5",
	},
	{
		Name: "a release that finds somebody else is success", Rule: "6.5",
		Mark: "release-result", Old: "case h.release.trusted && (late || !first || !st.Once && st.Holder == nil):", New: "case late, true:",
		Dir: ".", Run: "TestRule5",
	},
	{
		Name: "a release that finds nothing at first sight is success", Rule: "6.5",
		Mark: "release-result", Old: "!st.Once && st.Holder == nil)", New: "st.Holder == nil)",
		Dir: ".", Run: "TestRule5",
	},
	{
		Name: "a lost hold is released for as long as a held one", Rule: "6.4",
		Mark: "lost-hold-release-time", Old: "timeout = lostReleaseTimeout", New: "",
		Dir: ".", Run: "TestRule4",
	},
	{
		Name: "no answer is held", Rule: "6.6",
		Mark: "silence-is-not-held", Old: "ErrUnavailable", New: "ErrHeld",
		Dir: ".", Run: "TestRule6",
	},
	{
		Name: "denied is unavailable", Rule: "6.6",
		Mark: "denied-kind", Old: "		kind = ErrDenied\n", New: "",
		Dir: ".", Run: "TestRule6",
	},
	{
		Name: "a call to a server that hangs hangs", Rule: "6.6",
		Mark: "call-deadline", Old: "case <-ctx.Done():", New: "case <-make(chan struct{}):",
		Dir: "redisstore", Run: "TestACallToAStoppedServer",
	},
	{
		Name: "a notice is taken for proof", Rule: "6.10",
		Mark: "notice-is-no-proof", Old: "out.State != lease.Held", New: "true",
		Dir: ".", Run: "TestANotice",
	},
	{
		Name: "a notice renews", Rule: "6.8",
		Mark: "notice-no-renewal", Old: "s.minTTL", New: "e.keeper.TTL()",
		Dir: ".", Run: "TestANotice",
	},
	{
		Name: "a broken holder is not told why", Rule: "6.10",
		Mark: "break-reason", Old: "if loss.Why != lease.Broken && by != nil && by.By != \"\" {", New: "if false {",
		Dir: ".", Run: "TestABrokenHold",
	},
	{
		Name: "a loss has no reason", Rule: "6.10",
		Mark: "loss-reason", Old: "	case lease.Broke(victim, id):\n", New: "	case victim == \"\":\n",
		Dir: ".", Run: "TestRule10",
	},
	{
		Name: "a claim that left too early joins nevertheless", Rule: "6.5",
		Mark: "early-leave-remembered", Old: "		q.SetLeft(id, q.Now.Add(Tombstone))\n", New: "",
		Dir: "memstore", Run: "TestConformance",
	},
	{
		Name: "a renewal revives", Rule: "6.8",
		Mark: "renewal-never-creates", Old: "local held, share = holds(id)\n", New: "if not value then\n  redis.call('SET', lock, token, 'PX', ttl)\n  value = token\nend\nlocal held, share = holds(id)\n",
		Dir: "redisstore", Run: "TestARenewalNever",
	},
	{
		Name: "no poke when the holder's lease runs out", Rule: "6.9",
		Mark: "wake-at-lease-end", Old: "	return min(left, fallbackPoll)", New: "	return time.Hour + min(left, fallbackPoll)",
		Dir: "redisstore", Run: "TestALostMessage|TestAHolderThatDies",
	},
	{
		Name: "a connection that ends with the wait is a store that is silent", Rule: "6.7",
		Mark: "cancelled-wait", Old: "	if end, ok := ctx.Deadline(); ok && err != nil && !time.Now().Before(end) {\n", New: "	if false {\n\t\t_ = err\n",
		Dir: ".", Run: "TestACallThatFailsAtTheDeadline",
	},
	{
		Name: "Close does not wait for a release that has begun", Rule: "6.4",
		Mark: "close-waits-for-release", Old: "l.releases.Wait()", New: "",
		Dir: ".", Run: "TestCloseWaitsForAnUnlock",
	},
	{
		Name: "a release ends with the last lease that was acknowledged", Rule: "6.5",
		Mark: "release-until-lease-end", Old: "	k.ends = max(", New: "	_ = max(",
		Dir: ".", Run: "TestAReleaseGoesOn",
	},
	{
		Name: "a long wait that is given up is left for one lease only", Rule: "6.5",
		Mark: "long-wait-leave", Old: "	if a.Looks > 1 {", New: "		if false {",
		Dir: ".", Run: "TestALongWaitThatIsGivenUp",
	},
	{
		Name: "a renewal that was refused is asked for each time", Rule: "6.8",
		Mark: "refused-renewal-once", Old: "Asked(sent, ttl)", New: "Raise(ttl)",
		Dir: ".", Run: "TestARenewalThatIsRefused",
	},
	{
		Name: "a token is resumed by an answer that came too late", Rule: "6.1",
		Mark: "late-resume", Old: "!terms.Sufficient(st.Asked, terms.TTL, now)", New: "false",
		Dir: ".", Run: "TestResumeByAnAnswer",
	},
	{
		Name: "a waiter times out without a final poll", Rule: "6.9",
		Mark: "final-poll", Old: "cancel != nil", New: "false",
		Dir: ".", Run: "TestRule9WaiterPolls",
	},
	{
		Name: "a panic in the observer leaks the lock", Rule: "6.5",
		Mark: "observer-panic", Old: "held.discard()", New: "",
		Dir: ".", Run: "TestRecoveredObserverPanic",
	},
}
