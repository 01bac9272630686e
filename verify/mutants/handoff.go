package mutants

// handoffMutants break the statement that passes a lock on PostgreSQL, and the notification of its grant.
var handoffMutants = []Mutant{
	{
		Name: "a release that passes a lock skips the row's queue",
		Mark: "pass-priority", Old: "{enqueue}", New: "",
		Dir: "pgstore", Run: "TestPassHasTheHoldersPriority",
	},
	{
		Name: "a release that has waited for the row removes another holder",
		Mark: "pass-holder", Old: "left(queue, length($2)) = $2", New: "length($2) > 0",
		Dir: "pgstore", Run: "TestPassDecidesOnTheNewestRow",
	},
	{
		Name: "a guarded lock is passed",
		Mark: "pass-guard", Old: "FOR UPDATE", New: "FOR NO KEY UPDATE",
		Dir: "pgstore", Run: "TestGuardedLockIsNotPassed",
	},
	{
		Name: "an expired holder passes the lock",
		Mark: "pass-expired-holder", Old: "> now", New: "IS NOT NULL",
		Dir: "pgstore", Run: "TestPassAgreesWithTheQueue",
	},
	{
		Name: "a lock is passed to an expired waiter",
		Mark: "pass-expired-waiter", Old: "> now", New: "IS NOT NULL",
		Dir: "pgstore", Run: "TestPassAgreesWithTheQueue",
	},
	{
		Name: "a reader passes its lock",
		Mark: "pass-mode", Old: "= 0", New: ">= 0",
		Dir: "pgstore", Run: "TestPassAgreesWithTheQueue",
	},
	{
		Name: "a sealed lock is passed",
		Mark: "pass-seal", Old: "= 0", New: ">= 0",
		Dir: "pgstore", Run: "TestPassAgreesWithTheQueue",
	},
	{
		Name: "a release that passes its lock omits its seal",
		Mark: "pass-plain", Old: " && !seal.Closed()", New: "",
		Dir: "pgstore", Run: "TestSealingReleaseDoesNotPass",
	},
	{
		Name: "a repeated release that has passed its lock reports a loss",
		Mark: "pass-repeated", Old: "!isRejected(err)", New: "false",
		Dir: "pgstore", Run: "TestRetriedPassIsNotALoss",
	},
	{
		Name: "a lock is passed before the commit is on disk",
		Mark: "pass-durable", Old: "{durable}", New: "true",
		Dir: "pgstore", Run: "TestAnnouncedGrantSurvivesACrash",
	},
	{
		Name: "a write announces a grant before it is on disk",
		Mark: "announce-durable", Old: "{durable}", New: "true",
		Dir: "pgstore", Run: "TestAnnouncedGrantSurvivesACrash",
	},
	{
		Name: "a passed lock is announced despite a synchronous standby",
		Mark: "pass-synchronous", Old: "{synchronous}", New: "false",
		Dir: "pgstore", Run: "TestGrantIsNotAnnouncedWithASynchronous",
	},
	{
		Name: "a write announces a grant despite a synchronous standby",
		Mark: "announce-synchronous", Old: "synchronousSQL", New: "`false`",
		Dir: "pgstore", Run: "TestGrantIsNotAnnouncedWithASynchronous",
	},
	{
		Name: "a write announces a claim that still waits",
		Mark: "announce-held", Old: "now.held", New: "true",
		Dir: "pgstore", Run: "TestOnlyAGrantIsAnnounced",
	},
	{
		Name: "an announcement counts after its claim's ID was disclosed",
		Mark: "announce-first", Old: "!a.isDecided", New: "!a.isDecided || ticket != 0",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/forged",
	},
	{
		Name: "an announcement grants any ticket",
		Mark: "announce-ticket", Old: "== ticket", New: "!= 0",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/forgotten",
	},
	{
		Name: "an announcement counts after notifications were lost",
		Mark: "announce-listening", Old: " || s.listener.err.Load() != c.listenerStatus", New: "",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/lost",
	},
	{
		Name: "a late announcement counts",
		Mark: "announce-age", Old: "c.ttl/announcedAgeDivisor", New: "c.ttl",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/late",
	},
	{
		Name: "an announced grant is trusted from its arrival",
		Mark: "announce-date", Old: "joined.Asked", New: "elapsed.Now()",
		Dir: "pgstore", Run: "TestAnnouncedGrantIsDated",
	},
	{
		Name: "an announcement counts after its claim has joined again",
		Mark: "announce-rejoin", Old: "c.ID", New: "\"\"",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/joined_again",
	},
	{
		Name: "an announcement counts for a claim that the Store has forgotten",
		Mark: "announce-forgotten", Old: "hasJoined {", New: "hasJoined && false {",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/that_disclosure",
	},
	{
		Name: "an announcement counts after its claim has left",
		Mark: "announce-leave", Old: "(id)", New: "(\"\")",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/left",
	},
	{
		Name: "an announcement counts after a break",
		Mark: "announce-break", Old: "b.ID", New: "\"\"",
		Dir: "pgstore", Run: "TestDoubtfulAnnouncement/break",
	},
	{
		Name: "an announcement counts although a monitoring role can read the row",
		Mark: "announce-simple", Old: "s.listener.showsArguments.Load()", New: "false",
		Dir: "pgstore", Run: "TestAnnouncementIsNotTrustedIfStatements",
	},
}
