package mutants

// burstMutants remove the safeguards of a process that has more work than it can do at once.
var burstMutants = []Mutant{
	// Hazard: One process starts more calls than the store can serve in time.
	// Safeguard: Releases pass acquires, a timeout in that queue is not an outage, and a shared
	// pause check is sent after each acquire.
	{
		Name: "in a burst, the final call gives the lock to a closing client",
		File: "acquire_timeout.go", Func: "attempt.finalCall",
		Old: "&& isWanted", New: "&& (isWanted || true)",
		Dir: ".", Run: "TestFinalCall",
	},
	{
		Name: "in a burst, a delayed copy of a first call removes its waiter",
		File: "redisstore/internal/protocol/scripts/join.lua",
		Old:  "and final then", New: "and not wait then",
		Dir: "redisstore", Run: "TestTheScriptsAreTheModel",
	},
	{
		Name: "in a burst, the withdrawals of an outage are sent together",
		File: "internal/withdraw/retrier.go", Func: "Retrier.settle",
		Old: "err != nil &&", New: "false &&",
		Dir: ".", Run: "TestEndOfAnOutageCausesNoBurst",
	},
	{
		Name: "in a burst, a pause check shares a read that is already in flight",
		File: "internal/jobstate/check.go", Func: "Store.CheckPause",
		Old: "s.checks.Do(ctx, struct{}{}, checkRequest{values: ctx, records: s})",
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
		File: "internal/jobstate/turns.go", Func: "Store.inTurn",
		Old: "lease.Instant(q.responded.Load())", New: "0",
		Dir: "internal/jobstate", Run: "TestWaitForATurnDoesNotCountAgainstAWrite",
	},
	{
		Name: "in a burst, each writer of a history takes a turn",
		File: "internal/jobstate/turns.go", Func: "Store.updateInTurn",
		Old: "s.writes.Do(ctx, record, r)", New: "writeTogether(ctx, record, []*writeRequest{r})",
		Dir: "internal/jobstate", Run: "TestBusyJobDelaysNoOtherHistory",
	},
	{
		Name: "in a burst, a result waits until another run's start is due",
		File: "internal/jobstate/turns.go", Func: "Store.updateInTurn",
		Old: "; ok {", New: "; ok && false {",
		Dir: "internal/jobstate", Run: "TestResultDoesNotWaitForTheStartOfAnotherRun",
	},
	{
		Name: "in a burst, each claim of one name sends its own PostgreSQL statement",
		File: "pgstore/ops.go", Func: "Store.joinFree",
		Old: "; anotherTries {", New: "; anotherTries && false {",
		Dir: "pgstore", Run: "TestCrowdOnAFreeNameUsesTwoConnections",
	},
	{
		Name: "in a burst, joins are sent just before their deadlines",
		File: "internal/batch/backlog.go", Func: "Backlog.inTurn",
		Old: ">= halfCall", New: "< 0",
		Dir: "internal/batch", Run: "TestSteadyOverloadKeepsItsThroughput",
	},
	{
		Name: "in a burst, a hung server counts as busy",
		File: "internal/batch/backlog.go", Func: "track",
		Old: " && respondedRecently(evidence, began)", New: " && evidence.Load() > int64(began)",
		Dir: "internal/batch", Run: "TestHangDuringABurstIsReportedWithinOneCall",
	},
	{
		Name: "in a burst, a busy server counts as down",
		File: "internal/batch/backlog.go", Func: "track",
		Old: "queued &&", New: "queued && false &&",
		Dir: "internal/batch", Run: "TestTimeoutInABacklogIsNotAnOutage",
	},
	{
		Name: "in a burst, PostgreSQL's releases take both renewal connections",
		File: "pgstore/connections.go", Func: "Store.initConnections",
		Old: "renewalConnections-1", New: "renewalConnections",
		Dir: "pgstore", Run: "TestRenewalsKeepAConnectionBesideBlockedReleases",
	},
	{
		Name: "in a burst, a shared PostgreSQL write hides a conflict",
		File: "pgstore/share.go", Func: "writeTogether",
		Old: "slices.Contains(written", New: "len(written) > 0 || slices.Contains(written",
		Dir: "pgstore", Run: "TestSharedWriteReportsAndNotifiesOnlyItsWrittenRows",
	},
	{
		Name: "in a burst, PostgreSQL's shared seals are not durable",
		File: "pgstore/sql/seal_all.sql",
		Old:  "{durable}", New: "true",
		Dir: "pgstore", Run: "TestSealIsDurableWhateverTheSessionsSettings",
	},

	// Hazard: A session does not wait for its commits.
	// Safeguard: The statement that writes a seal waits for its commit anyway.
	{
		Name: "a PostgreSQL seal of one statement is not durable",
		File: "pgstore/sql/seal.sql",
		Old:  "{durable}", New: "true",
		Dir: "pgstore", Run: "TestSealIsDurableWhateverTheSessionsSettings",
	},
	{
		Name: "a PostgreSQL seal of one statement ends another claim",
		File: "pgstore/sql/seal.sql",
		Old:  "alone = $2", New: "$2 <> ''",
		Dir: "pgstore", Run: "TestSealStatementSkipsAnotherClaimAndAnExpiredOrGuardedLock",
	},
	{
		Name: "a PostgreSQL seal of one statement follows an expired lease",
		File: "pgstore/sql/seal.sql",
		Old:  "until > {now}", New: "true",
		Dir: "pgstore", Run: "TestSealStatementSkipsAnotherClaimAndAnExpiredOrGuardedLock",
	},
	{
		Name: "in a burst, a shared PostgreSQL seal ends another claim",
		File: "pgstore/sql/seal_all.sql",
		Old:  "alone = c.id", New: "true",
		Dir: "pgstore", Run: "TestSealStatementSkipsAnotherClaimAndAnExpiredOrGuardedLock",
	},
	{
		Name: "in a burst, a shared PostgreSQL seal follows an expired lease",
		File: "pgstore/sql/seal_all.sql",
		Old:  "until > {now}", New: "true",
		Dir: "pgstore", Run: "TestSealStatementSkipsAnotherClaimAndAnExpiredOrGuardedLock",
	},
}
