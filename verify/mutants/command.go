package mutants

// commandMutants remove protections from the recipes and the command.
var commandMutants = []Mutant{
	{
		Name: "doctor runs its permission probes when MULTI is denied",
		Mark: "probe-needs-multi", Old: "err = ", New: "_ = ",
		Dir: "cmd/redlatch/internal/checkup", Run: "TestProbeRunsNothingIfMultiIsDenied",
	},
	{
		Name: "a PostgreSQL URL with tls_ca allows plaintext",
		Mark: "url-requires-tls", Old: "verify-full", New: "prefer",
		Dir: "internal/storeurl", Run: "TestPostgresParametersAreHonored",
	},
	{
		Name: "a security parameter is ignored as tuning",
		Mark: "url-tuning-only", Old: " && !slices.ContainsFunc(sensitiveWords, inName)", New: "",
		Dir: "internal/storeurl", Run: "TestUnsupportedParametersAreRejectedByName",
	},
	{
		Name: "a new term is reported before the previous one ends",
		Mark: "one-leader-told", Old: "		defer notifyEnd()", New: "		defer func() { go notifyEnd() }()",
		Dir: "elect", Run: "TestResignationIsReportedBeforeNextTerm",
	},
	{
		Name: "a degraded mark ends with its process",
		Mark: "mark-is-detached", Old: " || held.Degraded() != nil {", New: " {",
		Dir: "once", Run: "TestDegradedMarkOutlivesItsProcess",
	},
	{
		Name: "a wrong date seals a lock beyond the maximum window",
		Mark: "date-checked", Old: "+Skew, MaxWindow)", New: "+Skew, 2*MaxWindow)",
		Dir: "once", Run: "TestClockStepDoesNotLeakTheLock",
	},
	{
		Name: "a leader's loss is reported only after it stops",
		Mark: "loss-told-first", Old: "		defer context.AfterFunc(held.Context(), notifyEnd)() //", New: "		//",
		Dir: "elect", Run: "TestLossIsReportedBeforeNextTerm",
	},
	{
		Name: "the context passed by Do does not detect a suspend",
		Mark: "do-suspend-clock", Old: "_ = c.hold.Err()", New: "",
		Dir: ".", Run: "TestRule2",
	},
	{
		Name: "a load in flight defeats Forget",
		Mark: "cached-version", Old: "if !current {", New: "if _, rest, _ = bytes.Cut(entry, []byte{32}); !current && rest == nil {",
		Dir: "flight", Run: "TestLoadInFlightDoesNotDefeatForget",
	},
	{
		Name: "a panicking load blocks its waiters",
		Mark: "panic-told", Old: "	l.abandoned = true\n", New: "",
		Dir: "flight", Run: "TestPanicDoesNotBlockWaiters",
	},
	{
		Name: "a run in progress is treated as done",
		Mark: "running-is-not-done", Old: "	if marks(err) {\n", New: "	if marks(err) || errors.Is(err, redlatch.ErrHeld) {\n",
		Dir: "once", Run: "TestMarkDuringARunReturnsErrHeld",
	},
	{
		Name: "a starting run is not counted as an attempt",
		Mark: "started-attempt-counted", Old: "		return place.Seal(w.sealTime(asked, now, now), string(text))\n", New: "		_ = text\n		return place.Unlock()\n",
		Dir: "once", Run: "TestAttemptLimitIsEnforced",
	},
	{
		Name: "two runs share one attempt",
		Mark: "attempt-taken-once", Old: "		case counting: // by a run that lost the job's lock but may still start\n", New: "		case counting:\n			return nil\n",
		Dir: "once", Run: "TestAttemptOfALostRunCounts",
	},
	{
		Name: "a running reaper does not track the next command",
		Mark: "own-children-only", Old: "	reaper.child, reaper.more = c, true\n	if !reaper.runs {\n", New: "	reaper.more = true\n	if !reaper.runs {\n		reaper.child = c\n",
		Dir: "cmd/redlatch/e2e", Run: "TestElectCampaignsAgainAfterFailure",
	},
	{
		Name: "a resigning leader waits for its command without a limit",
		Mark: "resign-grace", Old: "	case resigns: // other candidates are waiting\n", New: "	case false:\n",
		Dir: "cmd/redlatch/e2e", Run: "TestLeaderSignals",
	},
}
