package mutants

// timeMutants break the rules for when a hold's validity starts, ends and is extended.
var timeMutants = []Mutant{
	{
		Name: "validity is measured from the response",
		Mark: "trust-from-send", Old: "Renewed(now, from,", New: "Renewed(now, now,",
		Dir: ".", Run: "TestRule1",
	},
	{
		Name: "a failed renewal extends validity",
		Mark: "renewal-needs-answer", Old: "Failed(now, sent, out.Err)", New: "Renewed(now, sent, ttl)",
		Dir: ".", Run: "TestRule1",
	},
	{
		Name: "no drift allowance",
		Mark: "drift", Old: "{ return ttl/100 + 2*time.Millisecond }", New: "{ return 0 }",
		Dir: "lease", Run: "TestDrift|TestKeeper",
	},
	{
		Name: "a late response grants the lock",
		Mark: "late-answer", Old: "case a.joined && !enough:", New: "case false && !enough:",
		Dir: ".", Run: "TestRule1",
	},
	{
		Name: "observers run on the goroutine that cancels contexts",
		Mark: "observer-goroutine", Old: "h.l.events.push(h.caller, h.l.cfg.Observer.Lost, event)", New: "h.ctxMu.Unlock()\nemit(h.caller, h.l.cfg.Observer.Lost, event)\nh.ctxMu.Lock()",
		Dir: ".", Run: "TestRule1",
	},
	{
		Name: "the clock does not advance during suspend",
		Mark: "suspend-clock", Old: " + asleep(awake, ahead) - before + time.Duration(extra.Load()))", New: " + 0*ahead)",
		Dir: ".", Run: "TestRule2",
	},
	{
		Name: "a suspend is detected a second late",
		Mark: "sleep-noticed", Old: " && -jump < moved && moved < jump {", New: " && moved == moved {",
		Dir: "internal/elapsed", Run: "TestSuspendIsDetectedImmediately|TestSuspendIsVisibleToAllGoroutines",
	},
	{
		Name: "a backward wall clock step hides a suspend forever",
		Mark: "sleep-noticed", Old: "0 <= since && since < queryInterval && ", New: "0 <= since && ",
		Dir: "internal/elapsed", Run: "TestBackwardStepHidesSuspendForOneSecond",
	},
	{
		Name: "timers are trusted for longer than a second",
		Mark: "short-timers", Old: "min(s.due[0].due.Sub(now), maxSleep)", New: "s.due[0].due.Sub(now)",
		Dir: ".", Run: "TestRule2",
	},
	{
		Name: "a hold is canceled with the acquire's context",
		Mark: "hold-context", Old: "context.WithoutCancel(h.caller)", New: "h.caller",
		Dir: ".", Run: "TestRule3",
	},
	{
		Name: "Do ignores its caller's cancellation",
		Mark: "do-caller-context", Old: "inner, cancel := joinContext(held.Context(), ctx)", New: "inner, cancel := joinContext(held.Context(), context.Background())",
		Dir: ".", Run: "TestRule3",
	},
	{
		Name: "StopMargin is ignored",
		Mark: "stop-margin", Old: "{ return k.until.Add(-k.terms.StopMargin) }", New: "{ return k.until }",
		Dir: ".", Run: "TestStopMargin",
	},
	{
		Name: "MaxHold is ignored",
		Mark: "max-hold", Old: "if k.terms.MaxHold == 0 {", New: "if true {",
		Dir: ".", Run: "TestRule10",
	},
	{
		Name: "a TTL below the minimum is accepted",
		Mark: "ttl-minimum", Old: "case o.TTL < f.MinTTL:", New: "case o.TTL < 0:",
		Dir: ".", Run: "TestRule7",
	},
	{
		Name: "a TTL is rounded down to milliseconds",
		Mark: "ttl-rounding", Old: "	o.TTL = ceilMillisecond(o.TTL)\n", New: "",
		Dir: ".", Run: "TestRule7",
	},
	{
		Name: "a failed renewal is not retried",
		Mark: "renewal-retry", Old: "	k.next = now.Add(min(max(k.terms.TTL/12, 5*time.Millisecond), time.Second))", New: "	k.next = Never",
		Dir: ".", Run: "TestRule8",
	},
	{
		Name: "a renewal is sent after Unlock",
		Mark: "no-renewal-after-unlock", Old: "idle != nil", New: "false",
		Dir: ".", Run: "TestRule8|TestUnlockDropsAQueuedRenewal|TestUnlockWaitsForARevalidation",
	},
	{
		Name: "one lock's error fails its whole renewal batch",
		Mark: "batch-isolation", Old: "outcomes := s.store.Renew(ctx, refs)\n	s.mu.Lock()",
		New: "outcomes := s.store.Renew(ctx, refs)\n	for i := range outcomes {\n		if outcomes[i].Err != nil {\n			for j := range outcomes {\n				outcomes[j] = outcomes[i]\n			}\n		}\n	}\n	s.mu.Lock()",
		Dir: ".", Run: "TestRule8",
	},
	{
		Name: "the number of in-flight renewals is unlimited",
		Mark: "renewals-bounded", Old: "b.inFlight+n > b.window", New: "false",
		Dir: ".", Run: "TestRule8ManyHolds",
	},
	{
		Name: "delayed renewals stay synchronized",
		Mark: "renewals-apart", Old: "late > -third/10 && third > 0", New: "false",
		Dir: "lease", Run: "TestRenewalScheduleKeepsItsPhase",
	},
	{
		Name: "the renewal window does not adapt to a slow store",
		Mark: "renewals-measured", Old: "min(", New: "max(",
		Dir: ".", Run: "TestRule8ManyHolds",
	},
	{
		Name: "partly unresponsive batches block other renewals",
		Mark: "renewals-beside-hanging", Old: "b.window + responses", New: "b.window",
		Dir: ".", Run: "TestRule8HungServerDoesNotAffectOthers",
	},
	{
		Name: "the store's earlier date for a renewal is ignored",
		Mark: "backdated-renewal", Old: "min(sent, cmp.Or(st.Asked, sent))", New: "sent",
		Dir: ".", Run: "TestRule1",
	},
	{
		Name: "a lease that expired before its hold began is not reported",
		Mark: "lost-before-add", Old: "if lost", New: "if lost && false",
		Dir: "internal/renewal", Run: "TestAddReportsAnExpiredLease",
	},
	{
		Name: "Close waits for every lock during an outage",
		Mark: "close-bounded", Old: " || outage.Load()", New: "",
		Dir: ".", Run: "TestCloseDuringAnOutage",
	},
}
