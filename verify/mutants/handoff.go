package mutants

// handoffMutants break the statement that passes a lock on PostgreSQL, and the notification of its grant.
var handoffMutants = []Mutant{
	{
		Name: "a release that passes a lock skips the row's queue",
		File: "pgstore/sql/pass.sql",
		Old:  "{enqueue}", New: "",
		Dir: "pgstore", Run: "TestPassHasTheHoldersPriority",
	},
	{
		Name: "a release that has waited for the row removes another holder",
		File: "pgstore/sql/pass.sql",
		Old:  "left(queue, length($2)) = $2", New: "length($2) > 0",
		Dir: "pgstore", Run: "TestPassDecidesOnTheNewestRow",
	},
	{
		Name: "a guarded lock is passed",
		File: "pgstore/sql/pass.sql",
		Old:  "FOR UPDATE", New: "FOR NO KEY UPDATE",
		Dir: "pgstore", Run: "TestGuardedLockIsNotPassed",
	},
	{
		Name: "an expired holder passes the lock",
		File: "pgstore/sql/pass.sql",
		Old:  "(holder ->> 'expires')::bigint > now", New: "(holder ->> 'expires')::bigint IS NOT NULL",
		Dir: "pgstore", Run: "TestPassAgreesWithTheQueue",
	},
	{
		Name: "a lock is passed to an expired waiter",
		File: "pgstore/sql/pass.sql",
		Old:  "(waiter ->> 'expires')::bigint > now", New: "(waiter ->> 'expires')::bigint IS NOT NULL",
		Dir: "pgstore", Run: "TestPassAgreesWithTheQueue",
	},
	{
		Name: "a reader passes its lock",
		File: "pgstore/sql/pass.sql",
		Old:  `'"mode":') = 0`, New: `'"mode":') >= 0`,
		Dir: "pgstore", Run: "TestPassAgreesWithTheQueue",
	},
	{
		Name: "a sealed lock is passed",
		File: "pgstore/sql/pass.sql",
		Old:  `'"seal":') = 0`, New: `'"seal":') >= 0`,
		Dir: "pgstore", Run: "TestPassAgreesWithTheQueue",
	},
	{
		Name: "a release that passes its lock omits its seal",
		File: "pgstore/ops.go", Func: "Store.leave",
		Old: " && !seal.Closed()", New: "",
		Dir: "pgstore", Run: "TestSealingReleaseDoesNotPass",
	},
	{
		Name: "a repeated release that has passed its lock reports a loss",
		File: "pgstore/pass.go", Func: "rowUpdate.attemptToPass",
		Old: "!isRejected(err)", New: "false",
		Dir: "pgstore", Run: "TestRetriedPassIsNotALoss",
	},
	{
		Name: "a lock is passed before the commit is on disk",
		File: "pgstore/sql/pass.sql",
		Old:  "{durable}", New: "true",
		Dir: "pgstore", Run: "TestAnnouncedGrantSurvivesACrash",
	},
	{
		Name: "a write announces a grant before it is on disk",
		File: "pgstore/sql/write_one.sql",
		Old:  "{durable}", New: "true",
		Dir: "pgstore", Run: "TestAnnouncedGrantSurvivesACrash",
	},
	{
		Name: "a passed lock is announced despite a synchronous standby",
		File: "pgstore/sql/pass.sql",
		Old:  "{synchronous}", New: "false",
		Dir: "pgstore", Run: "TestGrantIsNotAnnouncedWithASynchronous",
	},
	{
		Name: "a write announces a grant despite a synchronous standby",
		File: "pgstore/statements.go",
		Old:  "synchronousSQL +", New: "`false` +",
		Dir: "pgstore", Run: "TestGrantIsNotAnnouncedWithASynchronous",
	},
	{
		Name: "a write announces a claim that still waits",
		File: "pgstore/notify.go", Func: "Store.notifications",
		Old: "now.held", New: "true",
		Dir: "pgstore", Run: "TestOnlyAGrantIsAnnounced",
	},
	{
		Name: "an announcement counts after its claim's ID was disclosed",
		File: "pgstore/announce.go", Func: "announcement.receive",
		Old: "!a.isDecided", New: "!a.isDecided || ticket != 0",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/forged",
	},
	{
		Name: "an announcement grants any ticket",
		File: "pgstore/announce.go", Func: "announcement.grants",
		Old: "== ticket", New: "!= 0",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/forgotten",
	},
	{
		Name: "an announcement counts after notifications were lost",
		File: "pgstore/announce.go", Func: "Store.announcedGrant",
		Old: " || s.listener.err.Load() != c.listenerStatus", New: "",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/lost",
	},
	{
		Name: "a late announcement counts",
		File: "pgstore/announce.go", Func: "Store.announcedGrant",
		Old: "c.ttl/announcedAgeDivisor", New: "c.ttl",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/late",
	},
	{
		Name: "an announced grant is trusted from its arrival",
		File: "pgstore/announce.go", Func: "Store.announcedGrant",
		Old: "joined.Asked),", New: "elapsed.Now()),",
		Dir: "pgstore", Run: "TestAnnouncedGrantIsDated",
	},
	{
		Name: "an announcement counts after its claim has joined again",
		File: "pgstore/ops.go", Func: "Store.join",
		Old: "}\n\ts.cancelAnnouncement(c.ID)", New: "}\n\ts.cancelAnnouncement(\"\")",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/joined_again",
	},
	{
		Name: "an announcement counts for a claim that the Store has forgotten",
		File: "pgstore/ops.go", Func: "Store.join",
		Old: "hasJoined {", New: "hasJoined && false {",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/that_disclosure",
	},
	{
		Name: "an announcement counts after its claim has left",
		File: "pgstore/ops.go", Func: "Store.leave",
		Old: "s.cancelAnnouncement(id)", New: `s.cancelAnnouncement("")`,
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/left",
	},
	{
		Name: "an announcement counts after a break",
		File: "pgstore/notify.go", Func: "Store.onNotification",
		Old: "s.cancelAnnouncement(b.ID)", New: `s.cancelAnnouncement("")`,
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/break",
	},
	{
		Name: "an announcement counts although a monitoring role can read the row",
		File: "pgstore/announce.go", Func: "Store.announcedGrant",
		Old: "s.listener.showsArguments.Load()", New: "false",
		Dir: "pgstore", Run: "TestAnnouncementIsNotTrustedIfStatements",
	},
}
