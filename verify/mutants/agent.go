package mutants

// agentMutants remove protections from redlatch agent.
var agentMutants = []Mutant{
	{
		Name: "a client that exits keeps its locks",
		Mark: "agent-client-exit", Old: "a.shutdown()", New: "",
		Dir: "cmd/redlatch/internal/agent", Run: "TestClientExitReleasesLocks",
	},
	{
		Name: "a paused job keeps its lock",
		Mark: "paused-run-not-sealed", Old: "held.UnlockUnused()", New: "held",
		Dir: "cmd/redlatch/internal/agent", Run: "TestPausedJobUsesNoAttemptOrSeal",
	},
	{
		Name: "a stopped holder's lock is released before its deadline",
		Mark: "agent-stopped-holder", Old: "held.Abandon()", New: "_ = held.Unlock()",
		Dir: "cmd/redlatch/internal/agent", Run: "TestStoppedHolderExpires",
	},
	{
		Name: "a stopped waiter is granted the lock",
		Mark: "agent-stopped-waiter", Old: "(*withdraw)()", New: "",
		Dir: "cmd/redlatch/internal/agent", Run: "TestStoppedWaiterLeavesTheQueue",
	},
	{
		Name: "the client's deadline ignores the margin",
		Mark: "agent-margin", Old: " - h.options.StopMargin", New: "",
		Dir: "cmd/redlatch/internal/agent", Run: "TestValidityEndsWhenTheLossIsReported",
	},
	{
		Name: "check confirms a lost hold",
		Mark: "agent-check-valid", Old: "!h.held.Load().Valid()", New: "false",
		Dir: "cmd/redlatch/internal/agent", Run: "TestBrokenLockIsKeptUntilRelease",
	},
	{
		Name: "a canceled run is recorded as done",
		Mark: "agent-cancel-unused", Old: ", unused: true", New: "",
		Dir: "cmd/redlatch/internal/agent", Run: "TestCancelRecordsNothing",
	},
	{
		Name: "fences are rounded in JavaScript",
		Mark: "agent-fence-string", Old: ",string", New: "",
		Dir: "cmd/redlatch/internal/agent", Run: "TestHandoffKeepsLargeFencesExact",
	},
	{
		Name: "a hold of several locks outlives the loss of one",
		Mark: "agent-multi-loss", Old: "m.all.Each()[0].MarkLost()", New: "",
		Dir: "cmd/redlatch/internal/agent", Run: "TestLossOfAnyLockKillsTheClient",
	},
	{
		Name: "a cache entry counts as a job's run",
		Mark: "record-kind", Old: `k == "" ||`, New: `k != "" ||`,
		Dir: "flight", Run: "TestEntriesConflictWithJobsAndMarks",
	},
	{
		Name: "an error reveals a password",
		Mark: "agent-redact", Old: "a.cfg.Redact(e.Message)", New: "e.Message",
		Dir: "cmd/redlatch/internal/agent", Run: "TestOutageErrors",
	},
	{
		Name: "TERM ends the agent while its client cleans up",
		Mark: "agent-signals", Old: " syscall.SIGTERM,", New: "",
		Dir: "cmd/redlatch/e2e", Run: "TestAgentIgnoresSignals",
	},
}
