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
		Mark: "pass-newest", Old: "{passable}", New: "true",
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
		Mark: "pass-repeated", Old: "true", New: "false",
		Dir: "pgstore", Run: "TestRetriedPassIsNotALoss",
	},
}
