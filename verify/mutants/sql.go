package mutants

// sqlMutants remove the safeguards of combined calls and of confirming reads.
var sqlMutants = []Mutant{
	// Hazard: One of several combined SQL calls is canceled or blocked.
	// Safeguard: The group continues, and the next starts without it.
	{
		Name: "a group reports a busy store as down",
		Mark: "group-crowded", Old: "> before", New: "< before",
		Dir: "internal/batch", Run: "TestTimeoutIsAnOutageOnlyIfNoCallSucceeds",
	},
	{
		Name: "a group has one name twice",
		Mark: "group-distinct", Old: "duplicate", New: "duplicate && false",
		Dir: "internal/batch", Run: "TestDuplicateAndDeclinedMembersContinueAlone",
	},
	{
		Name: "a group waits for a blocked call",
		Mark: "group-wait", Old: "wait", New: "wait+time.Minute",
		Dir: "internal/batch", Run: "TestBlockedCallsDelayOthersOnce",
	},
	{
		Name: "a group ends with its first member",
		Mark: "group-context", Old: "context.WithoutCancel(members[0].ctx)", New: "members[0].ctx",
		Dir: "internal/batch", Run: "TestCanceledMemberAffectsNoOther",
	},

	// Hazard: A combined write meets a changed or locked row.
	// Safeguard: Each row has the conditions of a single write, and is skipped alone.
	{
		Name: "a PostgreSQL group waits for an insert",
		Mark: "group-lock-timeout", Old: "'20ms'", New: "'0'",
		Dir: "pgstore", Run: "TestUncommittedInsertBlocksOnlyItsName",
	},
	{
		Name: "a PostgreSQL group waits for a locked row",
		Mark: "group-join-skips", Old: " SKIP LOCKED", New: "",
		Dir: "pgstore", Run: "TestSharedAcquireSkipsOnlyItsConflicts",
	},
	{
		Name: "a PostgreSQL group ignores the standby",
		Mark: "group-durable", Old: "{durable}", New: "true",
		Dir: "pgstore", Run: "TestUnreplicatedCommitIsNotTrusted",
	},
	{
		Name: "a PostgreSQL group acquires a held lock",
		Mark: "group-join-free", Old: "l.queue = ''", New: "true",
		Dir: "pgstore", Run: "TestSharedAcquireSkipsARowThatIsCreatedMeanwhile",
	},
	{
		Name: "a PostgreSQL group lowers a fence",
		Mark: "group-join-free", Old: "< excluded.last", New: "> 0",
		Dir: "pgstore", Run: "TestSharedAcquireSkipsOnlyItsConflicts",
	},
	{
		Name: "a PostgreSQL group overwrites a later write",
		Mark: "group-join-free", Old: "l.at < excluded.at", New: "true",
		Dir: "pgstore", Run: "TestSharedAcquireSkipsOnlyItsConflicts",
	},
	{
		Name: "a PostgreSQL group releases an expired lock",
		Mark: "group-leave", Old: "until > {now}", New: "true",
		Dir: "pgstore", Run: "TestSharedReleaseSkipsOnlyItsConflicts",
	},
	{
		Name: "a PostgreSQL group releases another claim",
		Mark: "group-leave", Old: "alone = c.id", New: "true",
		Dir: "pgstore", Run: "TestSharedReleaseSkipsOnlyItsConflicts",
	},
	{
		Name: "a PostgreSQL group releases a guarded lock",
		Mark: "group-leave", Old: "FOR UPDATE", New: "FOR NO KEY UPDATE",
		Dir: "pgstore", Run: "TestSharedReleaseSkipsOnlyItsConflicts",
	},
	{
		Name: "a PostgreSQL group counts trust from the response",
		Mark: "group-sent", Old: "= sent", New: "= max(sent, elapsed.Now())",
		Dir: "pgstore", Run: "TestTrustCountsFromTheSharedWrite",
	},
	{
		Name: "a PostgreSQL group fails for one invalid member",
		Mark: "group-rejected", Old: "isRejected(err)", New: "false",
		Dir: "pgstore", Run: "TestInvalidOrCanceledMemberAffectsNoOther",
	},
	{
		Name: "a PostgreSQL group changes a name that is not UTF-8",
		Mark: "group-utf8", Old: "!utf8.ValidString(c.Name)", New: "!utf8.ValidString(c.ID)",
		Dir: "pgstore", Run: "TestGroupDoesNotChangeANameThatIsNotUTF8",
	},
	{
		Name: "a PostgreSQL group ignores a lost response",
		Mark: "group-rejected", Old: "isRejected(err)", New: "err != nil",
		Dir: "pgstore", Run: "TestMembersRecoverFromALostResponse",
	},

	// Hazard: A notification is lost while the listener reconnects.
	// Safeguard: Waiters poll whenever its status changes.
	{
		Name: "a PostgreSQL waiter sleeps through a reconnection",
		Mark: "listen-wakes", Old: "WakeFirst(name)", New: "Wake(name)",
		Dir: "pgstore", Run: "TestWaitersPollWhenListeningStopsOrResumes",
	},

	// Hazard: A grant is visible but not yet replicated.
	// Safeguard: The waiter confirms it with its own commit.
	{
		Name: "a confirming read ignores the standby",
		Mark: "confirm-durable", Old: "{durable}", New: "true",
		Dir: "pgstore", Run: "TestUnreplicatedCommitIsNotTrusted",
	},
	{
		Name: "a confirming read commits nothing",
		Mark: "confirm-lock", Old: "FOR NO KEY UPDATE SKIP LOCKED", New: "",
		Dir: "pgstore", Run: "TestUnreplicatedCommitIsNotTrusted",
	},
	{
		Name: "a confirming read is trusted without its row lock",
		Mark: "confirm-result", Old: "= confirmed", New: "= true",
		Dir: "pgstore", Run: "TestOnlyTheFirstHolderIsConfirmedByItsRead",
	},

	// Hazard: A combined write meets a changed or locked row.
	// Safeguard: Each row has the conditions of a single write, and is skipped alone.
	{
		Name: "a MySQL group of renewals waits behind acquires",
		Mark: "group-renewals-first", Old: "p != renewing", New: "true",
		Dir: "engine", Run: "TestBacklogOfGroupsDelaysNoRenewalAndIsNoOutage",
	},
	{
		Name: "a MySQL group of renewals opens a connection for each member",
		Mark: "group-renewal-limit", Old: "separateRenewals", New: "groupedRenewals",
		Dir: "engine", Run: "TestRenewalsThatContinueAloneAreLimited",
	},
	{
		Name: "a MySQL group ignores a reservation",
		Mark: "group-reserved", Old: "d.old.Version >= minReserved", New: "false",
		Dir: "engine", Run: "TestGroupYieldsToAReservation",
	},
	{
		Name: "a MySQL group counts trust from the response",
		Mark: "group-read-sent", Old: ": sentAt", New: ": max(sentAt, driver.Now())",
		Dir: "engine", Run: "TestTrustCountsFromTheSharedRead",
	},
	{
		Name: "a group hides a lost hold",
		Mark: "group-loss", Old: "return out", New: "return false && out",
		Dir: "engine", Run: "TestGroupDoesNotHideALoss",
	},
	{
		Name: "a MySQL group takes a partial write as complete",
		Mark: "group-count", Old: "n == len(drafts)", New: "n > 0",
		Dir: "engine", Run: "TestConflictAffectsOnlyItsMember",
	},
	{
		Name: "a MySQL group counts a response during an outage",
		Mark: "group-timely-count", Old: "complete(", New: "defer complete(",
		Dir: "engine", Run: "TestResponseFromBeforeAnOutageDoesNotHideIt",
	},
	{
		Name: "a MySQL group takes another client's write as its own",
		Mark: "group-written", Old: "== d.next.Version", New: "!= d.old.Version",
		Dir: "engine", Run: "TestConflictAffectsOnlyItsMember",
	},
	{
		Name: "a MySQL group reports a release as a loss",
		Mark: "group-unknown", Old: " || len(written) != n", New: "",
		Dir: "engine", Run: "TestOverwrittenReleaseIsNotALoss",
	},
	{
		Name: "a MySQL group includes a release by token",
		Mark: "group-exact", Old: "needsExactOutcome", New: "(needsExactOutcome && false)",
		Dir: "engine", Run: "TestReleaseByTokenJoinsNoGroup",
	},
	{
		Name: "a MySQL group leaves its rows to one long sweep",
		Mark: "group-sweep", Old: "== 0", New: "< 0",
		Dir: "engine", Run: "TestOnlyABusyStoreWithGroupsSweepsEarly",
	},
	{
		Name: "a MySQL group ignores deleted fences",
		Mark: "group-floor", Old: "found[\"\"].Expires", New: "time.Time{}",
		Dir: "mysqlstore", Run: "TestSharedWriteSkipsChangedAndDeletedRows",
	},
	{
		Name: "a MySQL group overwrites a changed row",
		Mark: "group-version", Old: "version = %d", New: "%d",
		Dir: "mysqlstore", Run: "TestSharedWriteSkipsChangedAndDeletedRows",
	},
	{
		Name: "a MySQL group writes without autocommit",
		Mark: "group-session", Old: "\" = 0\"", New: "\" >= 0\"",
		Dir: "mysqlstore", Run: "TestSharedStatementsCheckTheirSession",
	},
	{
		Name: "a MySQL group creates a row without autocommit",
		Mark: "group-create-session", Old: "%s = 0", New: "%s >= 0",
		Dir: "mysqlstore", Run: "TestSharedStatementsCheckTheirSession",
	},
	{
		Name: "a MySQL group waits for a locked row",
		Mark: "group-update-skips", Old: " SKIP LOCKED", New: "",
		Dir: "mysqlstore", Run: "TestSharedWriteWaitsForNoRow",
	},
	{
		Name: "a MySQL group waits for a locked range",
		Mark: "group-create-wait", Old: "= 0", New: "= 3600",
		Dir: "mysqlstore", Run: "TestSharedWriteWaitsForNoRow",
	},
	{
		Name: "a MySQL group creates a row too late",
		Mark: "group-late-create", Old: "engine.MaxCreateDelay", New: "time.Hour",
		Dir: "mysqlstore", Run: "TestSharedInsertSkipsLateRowsAndLongNames",
	},
	{
		Name: "a MySQL group truncates a name",
		Mark: "group-long-name", Old: "> maxName", New: "> 2*maxName",
		Dir: "mysqlstore", Run: "TestSharedInsertSkipsLateRowsAndLongNames",
	},
	{
		Name: "a MySQL group counts history rows as written",
		Mark: "group-history", Old: "t.mariaDB", New: "false",
		Dir: "mysqlstore", Run: "TestSharedWriteDoesNotCountHistoryRows",
	},
}
