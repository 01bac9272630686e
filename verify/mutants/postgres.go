package mutants

// postgresMutants remove protections from the PostgreSQL store.
var postgresMutants = []Mutant{
	{
		Name: "rows of a failed statement are used",
		Mark: "pg-failed-rows", Old: "err != nil", New: "err != nil && len(all) == 0",
		Dir: "pgstore", Run: "TestRolledBackRenewalIsRepeated",
	},
	{
		Name: "a grant is trusted after only a read",
		Mark: "pg-grant-writes", Old: "st.State == lease.Held", New: "false",
		Dir: "pgstore", Run: "TestUnreplicatedCommitIsNotTrusted",
	},
	{
		Name: "the warning about a canceled commit is ignored",
		Mark: "pg-canceled-commit", Old: "data[unreplicatedKey] != nil", New: "false",
		Dir: "pgstore", Run: "TestUnreplicatedCommitIsNotTrusted",
	},
	{
		Name: "a slow grant on the application's pool is not confirmed",
		Mark: "pg-slow-grant", Old: "!res.synchronous", New: "true",
		Dir: "pgstore", Run: "TestUnreplicatedCommitIsNotTrusted",
	},
	{
		Name: "a retried seal is trusted after only a read",
		Mark: "pg-seal-writes", Old: "st.Seal.Closed()", New: "false",
		Dir: "pgstore", Run: "TestRetriedSealRewritesRow",
	},
	{
		Name: "a long-delayed insert recreates a swept row",
		Mark: "pg-delayed-insert", Old: "at > {now} - {retention} / 2", New: "true",
		Dir: "pgstore", Run: "TestDelayedInsertIsSkipped",
	},
	{
		Name: "a different search path creates a second table",
		Mark: "pg-second-table", Old: "len(schemas) == 0", New: "true",
		Dir: "pgstore", Run: "TestSecondTableIsNotCreatedByAccident",
	},
	{
		Name: "a delayed write replaces a later row with the same time",
		Mark: "pg-version-recurs", Old: "l.xmin::text = c.writer", New: "true",
		Dir: "pgstore", Run: "TestDelayedWriteFailsWhenTimeRecurs",
	},
	{
		Name: "locks hidden by row-level security appear free",
		Mark: "pg-row-security", Old: "case hidden:", New: "case hidden && false:",
		Dir: "pgstore", Run: "TestRowSecurityDoesNotHideHeldLocks",
	},
	{
		Name: "locks are read from a standby",
		Mark: "pg-standby-read", Old: "s.standby || ", New: "",
		Dir: "pgstore", Run: "TestSwitchover",
	},
	{
		Name: "a broken holder's slot is granted during its guarded transaction",
		Mark: "pg-guarded-slot", Old: " && !removed", New: " && (removed || true)",
		Dir: "pgstore", Run: "TestGuardKeepsTheSlotOfABrokenHolder",
	},
}
