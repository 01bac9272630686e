package mutants

// serviceMutants break graceful shutdown and telemetry.
var serviceMutants = []Mutant{
	{
		Name: "shutdown: locks are released under running work", Rule: "services",
		Mark: "shutdown-waits", Old: "l.users.Load() == 0", New: "true",
		Dir: ".", Run: "TestShutdownLetsHoldersFinish",
	},
	{
		Name: "shutdown: new requests are admitted", Rule: "services",
		Mark: "shutdown-rejects", Old: "!l.isHolder(ctx)", New: "false",
		Dir: ".", Run: "TestShutdownCancelsWaitsAndRejectsRequests",
	},
	{
		Name: "shutdown: waits continue", Rule: "services",
		Mark: "shutdown-cancels-waits", Old: "r.l.draining", New: "r.l.ctx",
		Dir: ".", Run: "TestShutdownCancelsWaitsAndRejectsRequests",
	},
	{
		Name: "shutdown: a holder's wait is canceled", Rule: "services",
		Mark: "shutdown-nested-wait", Old: "r.l.isHolder(r.caller)", New: "false",
		Dir: ".", Run: "TestShutdownKeepsWaitsOfHolders",
	},
	{
		Name: "shutdown: a shared claim fails a holder's wait", Rule: "services",
		Mark: "shutdown-shared-claim", Old: "!a.shared", New: "true",
		Dir: ".", Run: "TestShutdownKeepsWaitsOfHolders",
	},
	{
		Name: "shutdown: a released hold admits requests", Rule: "services",
		Mark: "shutdown-ended-hold", Old: " && !h.ended()", New: "",
		Dir: ".", Run: "TestShutdownAdmitsRequestsOfHolders",
	},
	{
		Name: "telemetry: a hold stays active after a handoff", Rule: "services",
		Mark: "handoff-reported", Old: "h.reportReleased(nil)", New: "",
		Dir: "internal/telemetry", Run: "TestGaugesReturnToZero",
	},
	{
		Name: "telemetry: a lost hold stays active", Rule: "services",
		Mark: "telemetry-loss", Old: "ended", New: "nil",
		Dir: "internal/telemetry", Run: "TestGaugesReturnToZero",
	},
	{
		Name: "telemetry: groups are unbounded", Rule: "services",
		Mark: "telemetry-groups", Old: "len(recorders) > maxGroups", New: "false",
		Dir: "internal/telemetry", Run: "TestGroupsAreBounded",
	},
	{
		Name: "telemetry: invalid UTF-8 reaches Prometheus", Rule: "services",
		Mark: "telemetry-utf8", Old: "strings.ToValidUTF8", New: "strings.TrimSuffix",
		Dir: "lockprom", Run: "TestMetrics",
	},
}
