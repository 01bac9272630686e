package mutants

// jobMutants remove protections from pauses, job history and the register that stores them.
var jobMutants = []Mutant{
	{
		Name: "a reader that is overtaken reports an empty register", Rule: "jobs",
		Mark: "register-overtaken-read", Old: "s.ticket == before.ticket && ", New: "",
		Dir: "internal/register", Run: "TestOvertakenReader",
	},
	{
		Name: "a register's version expires before its predecessor", Rule: "jobs",
		Mark: "register-outlives", Old: "max(keep, current.seal.For+outlive)", New: "max(keep, outlive)",
		Dir: "internal/register", Run: "TestExpiry",
	},
	{
		Name: "a register's writer does not recheck the current version", Rule: "jobs",
		Mark: "register-recheck", Old: "again.seal.Victim != current.seal.Victim", New: "false",
		Dir: "internal/register", Run: "TestFrozenWriter",
	},
	{
		Name: "two writers fill both slots of an expired register", Rule: "jobs",
		Mark: "register-expired-under-writer", Old: "again.locked && !again.seal.Closed()", New: "false",
		Dir: "internal/register", Run: "TestExpiry",
	},
	{
		Name: "a writer whose lease has expired reports success", Rule: "jobs",
		Mark: "register-expired-writer", Old: "st.State != lease.Held", New: "st.State == lease.Busy",
		Dir: "internal/register", Run: "TestFrozenWriter",
	},
	{
		Name: "records need a lease longer than the store allows", Rule: "jobs",
		Mark: "register-shorter-lease", Old: "ttl <= shortest", New: "true",
		Dir: "jobs", Run: "TestQuorumWithShortLongestTTL",
	},
	{
		Name: "records are written through the local fallback", Rule: "jobs",
		Mark: "records-on-primary", Old: "s.shared =", New: "_ =",
		Dir: "jobs", Run: "TestDegradeKeepsRecordsOnPrimary",
	},
	{
		Name: "a record in a newer format is overwritten", Rule: "jobs",
		Mark: "newer-record-kept", Old: "head.Version > formatVersion", New: "false",
		Dir: "internal/jobstate", Run: "TestUnreadableRecords",
	},
	{
		Name: "a job runs although the pause check got no response", Rule: "jobs",
		Mark: "pause-check-errors", Old: "errors.Is(err, redlatch.ErrUnavailable)", New: "false",
		Dir: "jobs", Run: "TestUnavailablePauseTableStopsJob",
	},
	{
		Name: "jobs need permission for the pause table", Rule: "jobs",
		Mark: "pause-check-errors", Old: "errors.Is(err, redlatch.ErrUnavailable)", New: "err != nil",
		Dir: "jobs", Run: "TestUnusablePauseTableOnlyWarns",
	},
	{
		Name: "a pause expires by the client's clock", Rule: "jobs",
		Mark: "pause-store-clock", Old: "v.Now", New: "time.Now()",
		Dir: "internal/jobstate", Run: "TestTimesAreOnStoresClock",
	},
	{
		Name: "a later holder makes a crashed run look alive", Rule: "jobs",
		Mark: "abandoned-by-fence", Old: "e.HasFence(r.Fence)", New: "true",
		Dir: "internal/jobstate", Run: "TestCrashedRunIsAbandoned",
	},
	{
		Name: "a run's start is mistaken for its result", Rule: "jobs",
		Mark: "start-before-result", Old: "written != Running", New: `written != ""`,
		Dir: "internal/jobstate", Run: "TestSlowStart",
	},
	{
		Name: "a run is recorded twice", Rule: "jobs",
		Mark: "run-recorded-once", Old: "r.is(&run)", New: "false",
		Dir: "internal/jobstate", Run: "TestSlowStart",
	},
	{
		Name: "a paused run applies HoldAtLeast", Rule: "jobs",
		Mark: "paused-run-not-sealed", Old: "UnlockUnused", New: "Unlock",
		Dir: "jobs", Run: "TestPausedRunDoesNotCount",
	},
	{
		Name: "a paused run is counted as an attempt", Rule: "jobs",
		Mark: "check-before-attempt", Old: "err == nil && ", New: "",
		Dir: "jobs", Run: "TestPausedRunDoesNotCount",
	},
	{
		Name: "a job starts after losing its lock in the pause check", Rule: "jobs",
		Mark: "lost-during-pause-check", Old: "!held.Valid()", New: "false",
		Dir: "jobs", Run: "TestJobDoesNotStartAfterLoss",
	},
	{
		Name: "a server that missed a pause hides it", Rule: "jobs",
		Mark: "replaced-seal-loses", Old: "a.count >= enough && b.count >= enough", New: "false",
		Dir: "quorum", Run: "TestInspectChoosesAmongDifferentSeals",
	},
	{
		Name: "one hung server fails the pause check", Rule: "jobs",
		Mark: "seal-read-majority", Old: "counts[r] == majority", New: "false",
		Dir: "jobs", Run: "TestQuorumWithHungServer",
	},
	{
		Name: "one hung server stops the jobs of a restricted user", Rule: "jobs",
		Mark: "seal-read-denied", Old: ">= majority", New: "< 0",
		Dir: "jobs", Run: "TestQuorumWithHungServerAndRestrictedUser",
	},
}
