package mutants

// queueMutants remove the safeguards of waiting, of shared claims and of the local handoff.
var queueMutants = []Mutant{
	{
		Name: "while waiting, a turn outlasts its fences",
		Mark: "turn-fences", Old: "h.fence == h.entry.Ticket", New: "false",
		Dir: ".", Run: "TestTurnEndsWithItsFences",
	},
	{
		Name: "while waiting, a lock is handed off while its token is in use",
		Mark: "turn-token", Old: "t.tokenUses > 0 ||", New: "",
		Dir: ".", Run: "TestLockersKeepTheirPromises$",
	},
	{
		Name: "while waiting, a turn continues on an old confirmation",
		Mark: "turn-confirmation", Old: "q.claims[0].last.Asked.Add(maxConfirmationAge)", New: "lease.Never",
		Dir: ".", Run: "TestTurnContinuesOnlyAfterARecentConfirmation",
	},
	{
		Name: "while waiting, a turn continues although the store names another holder",
		Mark: "turn-is-next", Old: " && last.Holder.ID == h.entry.ID", New: "",
		Dir: ".", Run: "TestTurnContinuesOnlyAfterARecentConfirmation",
	},
	{
		Name: "while waiting, a turn passes other processes",
		Mark: "turn-is-next", Old: " && last.Ahead == 1", New: "",
		Dir: ".", Run: "TestTurnIsTimeLimited|TestHandoffContinuesWhileTheQueueIsNext",
	},
	{
		Name: "while waiting, two holds share a fence",
		Mark: "turn-next-fence", Old: "h.fence + 1", New: "h.fence",
		Dir: ".", Run: "TestLockersKeepTheirPromises$",
	},
	{
		Name: "while waiting, a lost lease is handed off",
		Mark: "turn-transferred", Old: "!transferred", New: "!transferred && false",
		Dir: ".", Run: "TestLockIsNotHandedOffAfterARestartNotice|TestLossUnblocksTheLocalQueue",
	},
	{
		Name: "while waiting, the previous holder's context stays alive",
		Mark: "turn-cancels", Old: "h.cancel(errReleased)", New: "",
		Dir: ".", Run: "TestLockersKeepTheirPromises$",
	},
	{
		Name: "while waiting, a process keeps its place after its turn",
		Mark: "turn-new-place", Old: "q.claims[0].withdraw()", New: "",
		Dir: ".", Run: "TestHandoffContinuesWhileTheQueueIsNext",
	},
	{
		Name: "while waiting, a former holder's token releases the next hold",
		Mark: "turn-void-token", Old: "!t.handedOff", New: "true",
		Dir: ".", Run: "TestLockersKeepTheirPromises$",
	},
	{
		Name: "while waiting, an unneeded claim stays in the store",
		Mark: "claim-unneeded", Old: "q.withdrawIfUnneeded()", New: "",
		Dir: ".", Run: "TestClaimIsWithdrawnIfAnotherServesItsWaiter",
	},
	{
		Name: "while waiting, a grant without a waiter blocks the lock",
		Mark: "claim-unwanted", Old: "!q.startTurn(c, st)", New: "!q.startTurn(c, st) && false",
		Dir: ".", Run: "TestGrantThatFindsNoWaiterIsWithdrawn",
	},
	{
		Name: "while waiting, a brief wait trusts a silent claim",
		Mark: "brief-silence", Old: "c.polled != 0 &&", New: "false &&",
		Dir: ".", Run: "TestBriefWaitsNoticeAnOutageAndItsEnd",
	},
	{
		Name: "while waiting, readers and writers share a claim",
		Mark: "queue-own-claim", Old: "o.Shared || ", New: "",
		Dir: ".", Run: "TestLockersKeepTheirPromises$",
	},
	{
		Name: "while waiting, a lock without renewal shares a claim",
		Mark: "queue-own-claim", Old: " || o.NoRenew", New: "",
		Dir: ".", Run: "TestRequestsThatShareNoClaim",
	},
	{
		Name: "while waiting, HoldAtLeast is handed off without its seal",
		Mark: "queue-own-claim", Old: " || o.HoldAtLeast > 0", New: "",
		Dir: ".", Run: "TestLockersKeepTheirPromises$",
	},
	{
		Name: "while waiting, a request that fails on a seal waits for it",
		Mark: "queue-prompt", Old: " || o.OnSeal != lease.SealWait", New: "",
		Dir: ".", Run: "TestLockersKeepTheirPromises$",
	},
	{
		Name: "while waiting, requests with different TTLs share a claim",
		Mark: "queue-key", Old: "ttl: r.o.TTL, ", New: "",
		Dir: ".", Run: "TestLockersKeepTheirPromises$",
	},
	{
		Name: "while waiting, a waiting claim is not renewed",
		Mark: "waiter-renewed", Old: "a.keepQueued(st)", New: "",
		Dir: ".", Run: "TestWaitCanOutlastTheTTL|TestWaiterThatLostItsPlaceKeepsTheNextOne",
	},
	{
		Name: "while waiting, a final call follows a failure",
		Mark: "final-call-healthy", Old: " && a.failure == nil &&", New: " &&",
		Dir: ".", Run: "TestLastCallOfAWait",
	},
	{
		Name: "while waiting, Seal hands the lock off and stores nothing",
		Mark: "seal-in-store", Old: "r.seal == nil && !r.started()", New: "!r.started()",
		Dir: ".", Run: "TestLockersKeepTheirPromises$",
	},
}
