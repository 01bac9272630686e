package mutants

// fileMutants remove protections from the file store.
var fileMutants = []Mutant{
	{
		Name: "a new claim uses the space reserved for renewals",
		Mark: "reserve-before-claim", Old: "err = s.reserveSpace();", New: "err = nil;",
		Dir: "filestore", Run: "TestNewClaimsDoNotUseTheReserve",
	},
	{
		Name: "a symbolic link is followed",
		Mark: "no-symlink", Old: "		if !info.Mode().IsRegular() {", New: "		if false && !info.Mode().IsRegular() {",
		Dir: "filestore", Run: "TestSymbolicLinks",
	},
	{
		Name: "the lock directory is world-readable",
		Mark: "private-directory", Old: "if err := os.MkdirAll(d.dir, 0o700); err != nil {", New: "if err := os.MkdirAll(d.dir, 0o755); err != nil {",
		Dir: "filestore", Run: "TestDirectoryAndFilesArePrivate",
	},
	{
		Name: "a dead process's claim is kept",
		Mark: "dead-claim-removed", Old: "r.settle(s.host, dead)", New: "r.settle(s.host, func(string) bool { return false })",
		Dir: "filestore", Run: "TestKilledHolderFreesTheLock|TestKilledHolderDoesNotBlockTryLock|TestClaimsOfDeadStoreAreRemoved",
	},
	{
		Name: "waiters do not check for dead holders",
		Mark: "look-for-dead", Old: "		!slices.ContainsFunc(seen.holders, s.dead)", New: "		(true || slices.ContainsFunc(seen.holders, s.dead))",
		Dir: "filestore", Run: "TestKilledHolderFreesTheLock|TestKilledHolderDoesNotBlockTryLock",
	},
	{
		Name: "breaking a file lock sends no notification",
		Mark: "file-break-tells", Old: "if st.State == lease.Held && seal.By != \"\" {", New: "if false {",
		Dir: "filestore", Run: "TestConformance/seal",
	},
	{
		Name: "one locked file blocks all renewals",
		Mark: "taken-file-isolated", Old: "		case <-time.After(shardHeadStart):\n", New: "",
		Dir: "filestore", Run: "TestRenewalsDoNotWaitForOtherShards",
	},
	{
		Name: "a call continues on a closed Store",
		Mark: "closed-store", Old: "			err = s.checkOpen()\n", New: "",
		Dir: "filestore", Run: "TestCloseDuringAJoin",
	},
}
