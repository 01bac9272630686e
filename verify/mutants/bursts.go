package mutants

// burstMutants remove the safeguards of a process that has more work than it can do at once.
var burstMutants = []Mutant{
	// Hazard: One process starts more calls than the store can serve in time.
	// Safeguard: Releases pass acquires, a timeout in that queue is not an outage, and a shared
	// pause check is sent after each acquire.
	{
		Name: "in a burst, the final call gives the lock to a closing client",
		Mark: "final-call-wanted", Old: "&& isWanted", New: "&& (isWanted || true)",
		Dir: ".", Run: "TestFinalCall",
	},
	{
		Name: "in a burst, a delayed copy of a first call removes its waiter",
		Mark: "final-join-only", Old: "and final then", New: "and not wait then",
		Dir: "redisstore", Run: "TestTheScriptsAreTheModel",
	},
	{
		Name: "in a burst, the withdrawals of an outage are sent together",
		Mark: "withdrawal-outage", Old: "err != nil &&", New: "false &&",
		Dir: ".", Run: "TestEndOfAnOutageCausesNoBurst",
	},
	{
		Name: "in a burst, a pause check shares a read that is already in flight",
		Mark: "check-after-acquire", Old: "s.checks.Do(ctx, struct{}{}, checkRequest{values: ctx, records: s})",
		New: `func() (Check, error) {
			type read struct {
				done  chan struct{}
				table Check
				err   error
			}
			value, inFlight := lockerTraffic.LoadOrStore(s.traffic, &read{done: make(chan struct{})})
			r := value.(*read)
			if !inFlight {
				r.table, r.err = s.checks.Do(ctx, struct{}{}, checkRequest{values: ctx, records: s})
				lockerTraffic.Delete(s.traffic)
				close(r.done)
			}
			<-r.done
			return r.table, r.err
		}()`,
		Dir: "internal/jobstate", Run: "TestCheckSharesNoEarlierRead",
	},
	{
		Name: "in a burst, a history's wait uses up its timeout",
		Mark: "turn-timeout", Old: "lease.Instant(q.responded.Load())", New: "0",
		Dir: "internal/jobstate", Run: "TestWaitForATurnDoesNotCountAgainstAWrite",
	},
	{
		Name: "in a burst, each writer of a history takes a turn",
		Mark: "write-shared", Old: "s.writes.Do(ctx, record, r)", New: "writeTogether(ctx, record, []*writeRequest{r})",
		Dir: "internal/jobstate", Run: "TestBusyJobDelaysNoOtherHistory",
	},
	{
		Name: "in a burst, a result waits until another run's start is due",
		Mark: "write-alone", Old: "; ok {", New: "; ok && false {",
		Dir: "internal/jobstate", Run: "TestResultDoesNotWaitForTheStartOfAnotherRun",
	},
	{
		Name: "in a burst, each claim of one name sends its own PostgreSQL statement",
		Mark: "one-tries-free", Old: "; anotherTries {", New: "; anotherTries && false {",
		Dir: "pgstore", Run: "TestCrowdOnAFreeNameUsesTwoConnections",
	},
	{
		Name: "in a burst, joins are sent just before their deadlines",
		Mark: "backlog-stale", Old: ">= halfCall", New: "< 0",
		Dir: "internal/batch", Run: "TestSteadyOverloadKeepsItsThroughput",
	},
	{
		Name: "in a burst, a hung server counts as busy",
		Mark: "backlog-responded", Old: " && respondedRecently(evidence, began)", New: " && evidence.Load() > int64(began)",
		Dir: "internal/batch", Run: "TestHangDuringABurstIsReportedWithinOneCall",
	},
	{
		Name: "in a burst, a busy server counts as down",
		Mark: "backlog-responded", Old: "queued &&", New: "queued && false &&",
		Dir: "internal/batch", Run: "TestTimeoutInABacklogIsNotAnOutage",
	},
	{
		Name: "in a burst, PostgreSQL's releases take both renewal connections",
		Mark: "renewals-keep-a-connection", Old: "renewalConnections-1", New: "renewalConnections",
		Dir: "pgstore", Run: "TestRenewalsKeepAConnectionBesideBlockedReleases",
	},
	{
		Name: "in a burst, a shared PostgreSQL write hides a conflict",
		Mark: "shared-write-result", Old: "slices.Contains(written", New: "len(written) > 0 || slices.Contains(written",
		Dir: "pgstore", Run: "TestSharedWriteReportsAndNotifiesOnlyItsWrittenRows",
	},
	{
		Name: "in a burst, PostgreSQL's shared seals are not durable",
		Mark: "group-seal-durable", Old: "{durable}", New: "true",
		Dir: "pgstore", Run: "TestSealIsDurableWhateverTheSessionsSettings",
	},

	// Hazard: A session does not wait for its commits.
	// Safeguard: The statement that writes a seal waits for its commit anyway.
	{
		Name: "a PostgreSQL seal of one statement is not durable",
		Mark: "seal-durable", Old: "{durable}", New: "true",
		Dir: "pgstore", Run: "TestSealIsDurableWhateverTheSessionsSettings",
	},
	{
		Name: "a PostgreSQL seal of one statement ends another claim",
		Mark: "seal-holder", Old: "alone = $2", New: "$2 <> ''",
		Dir: "pgstore", Run: "TestSealStatementSkipsAnotherClaimAndAnExpiredOrGuardedLock",
	},
	{
		Name: "a PostgreSQL seal of one statement follows an expired lease",
		Mark: "seal-holder", Old: "until > {now}", New: "true",
		Dir: "pgstore", Run: "TestSealStatementSkipsAnotherClaimAndAnExpiredOrGuardedLock",
	},
	{
		Name: "in a burst, a shared PostgreSQL seal ends another claim",
		Mark: "group-seal", Old: "alone = c.id", New: "true",
		Dir: "pgstore", Run: "TestSealStatementSkipsAnotherClaimAndAnExpiredOrGuardedLock",
	},
	{
		Name: "in a burst, a shared PostgreSQL seal follows an expired lease",
		Mark: "group-seal", Old: "until > {now}", New: "true",
		Dir: "pgstore", Run: "TestSealStatementSkipsAnotherClaimAndAnExpiredOrGuardedLock",
	},
}
