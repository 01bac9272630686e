package mutants

// serviceMutants break graceful shutdown and telemetry.
var serviceMutants = []Mutant{
	{
		Name: "shutdown: locks are released under running work",
		Mark: "shutdown-waits", Old: "l.users.Load() == 0", New: "true",
		Dir: ".", Run: "TestShutdownLetsHoldersFinish",
	},
	{
		Name: "shutdown: new requests are admitted",
		Mark: "shutdown-rejects", Old: "!l.isHolder(ctx)", New: "false",
		Dir: ".", Run: "TestShutdownCancelsWaitsAndRejectsRequests",
	},
	{
		Name: "shutdown: waits continue",
		Mark: "shutdown-cancels-waits", Old: "r.l.draining", New: "r.l.ctx",
		Dir: ".", Run: "TestShutdownCancelsWaitsAndRejectsRequests",
	},
	{
		Name: "shutdown: a holder's wait is canceled",
		Mark: "shutdown-nested-wait", Old: "r.l.isHolder(r.caller)", New: "false",
		Dir: ".", Run: "TestShutdownKeepsWaitsOfHolders",
	},
	{
		Name: "shutdown: a shared claim fails a holder's wait",
		Mark: "shutdown-shared-claim", Old: "!a.shared", New: "true",
		Dir: ".", Run: "TestShutdownKeepsWaitsOfHolders",
	},
	{
		Name: "shutdown: a released hold admits requests",
		Mark: "shutdown-ended-hold", Old: " && !h.ended()", New: "",
		Dir: ".", Run: "TestShutdownAdmitsRequestsOfHolders",
	},
	{
		Name: "telemetry: a hold stays active after a handoff",
		Mark: "handoff-reported", Old: "h.reportReleased(nil)", New: "",
		Dir: "internal/telemetry", Run: "TestGaugesReturnToZero",
	},
	{
		Name: "telemetry: a lost hold stays active",
		Mark: "telemetry-loss", Old: "ended", New: "nil",
		Dir: "internal/telemetry", Run: "TestGaugesReturnToZero",
	},
	{
		Name: "telemetry: groups are unbounded",
		Mark: "telemetry-groups", Old: "len(recorders) > maxGroups", New: "false",
		Dir: "internal/telemetry", Run: "TestGroupsAreBounded",
	},
	{
		Name: "telemetry: invalid UTF-8 reaches Prometheus",
		Mark: "telemetry-utf8", Old: "strings.ToValidUTF8", New: "strings.TrimSuffix",
		Dir: "lockprom", Run: "TestMetrics",
	},
}
