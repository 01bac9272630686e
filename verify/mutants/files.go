package mutants

// fileMutants remove protections from the file store.
var fileMutants = []Mutant{
	{
		Name: "a symbolic link is followed", Rule: "files",
		Mark: "no-symlink", Old: "		if !info.Mode().IsRegular() {", New: "		if false && !info.Mode().IsRegular() {",
		Dir: "filestore", Run: "TestSymbolicLinks",
	},
	{
		Name: "the directory is everybody's", Rule: "files",
		Mark: "private-directory", Old: "if err := os.MkdirAll(s.dir, 0o700); err != nil {", New: "if err := os.MkdirAll(s.dir, 0o755); err != nil {",
		Dir: "filestore", Run: "TestDirectoryAndFilesArePrivate",
	},
	{
		Name: "a dead process's claim lives on", Rule: "files",
		Mark: "dead-claim-removed", Old: "	r.Settle(dead, now)\n	opErr := f(r, now, dead)", New: "	r.Settle(func(string) bool { return false }, now)\n	opErr := f(r, now, dead)",
		Dir: "filestore", Run: "TestKilledHolderFreesTheLock|TestKilledHolderDoesNotBlockTryLock|TestClaimsOfDeadStoreAreRemoved",
	},
	{
		Name: "nobody looks for the dead", Rule: "6.9",
		Mark: "look-for-dead", Old: "		!slices.ContainsFunc(seen.holders, s.dead)", New: "		(true || slices.ContainsFunc(seen.holders, s.dead))",
		Dir: "filestore", Run: "TestKilledHolderFreesTheLock|TestKilledHolderDoesNotBlockTryLock",
	},
	{
		Name: "a break of a lock file tells nobody", Rule: "files",
		Mark: "file-break-tells", Old: "if st.State == lease.Held && seal.By != \"\" {", New: "if false {",
		Dir: "filestore", Run: "TestConformance/seal",
	},
	{
		Name: "a lock file that is taken holds up all renewals", Rule: "files",
		Mark: "taken-file-isolated", Old: "		case <-time.After(shardHeadStart):\n", New: "",
		Dir: "filestore", Run: "TestRenewalsDoNotWaitForOtherShards",
	},
	{
		Name: "a call goes on in a Store that is closed", Rule: "files",
		Mark: "closed-store", Old: "			err = s.checkOpen()\n", New: "",
		Dir: "filestore", Run: "TestCloseDuringAJoin",
	},
}
