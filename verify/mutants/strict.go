package mutants

// strictMutants remove protections from a store that waits for replicas.
var strictMutants = []Mutant{
	{
		Name: "a yes counts that too few replicas have", Rule: "8 strict",
		Mark: "enough-replicas", Old: "need == 0 || have < need {", New: "need == 0 {",
		Dir: "redisstore", Run: "TestAStrictStore|TestReplicasThatAreAway",
	},
	{
		Name: "WAIT 0 is true", Rule: "8 strict",
		Mark: "enough-replicas", Old: "need == 0 || have < need {", New: "have < need {",
		Dir: "redisstore", Run: "TestAStrictStoreOnAServer",
	},
	{
		Name: "a renewal counts that too few replicas have", Rule: "8 strict",
		Mark: "renewal-replicas", Old: "			errs[i] = ran.behind.confirmed()\n", New: "",
		Dir: "redisstore", Run: "TestAStrictStoreCounts",
	},
	{
		Name: "a release counts that too few replicas have", Rule: "8 strict",
		Mark: "release-replicas", Old: "err = undone(behind.confirmed())", New: "err = nil",
		Dir: "redisstore", Run: "TestAStrictStoreCounts",
	},
	{
		Name: "a release that a fail-over may undo is not tried again", Rule: "8 strict",
		Mark: "undone-release-retried", Old: "err == nil ||", New: "err == nil || driver.Done(err) ||",
		Dir: ".", Run: "TestAReleaseIsTriedUntil",
	},
	{
		Name: "a release that is carried out is made up for in the background", Rule: "8 strict",
		Mark: "done-release-not-repeated", Old: "		if driver.Done(err) {\n			return err\n		}\n", New: "",
		Dir: ".", Run: "TestAReleaseThatIsNotForGood",
	},
	{
		Name: "what nobody held is left only with all replicas", Rule: "8 strict",
		Mark: "unheld-leave-no-replicas", Old: "k == nil || k.Held()", New: "true",
		Dir: "redisstore", Run: "TestAStrictStoreCounts",
	},
	{
		Name: "a strict store believes a message", Rule: "8 strict",
		Mark: "strict-confirms-message", Old: " && !b.Unsure", New: "",
		Dir: "redisstore", Run: "TestAStrictStoreCounts",
	},
	{
		Name: "replicas that are away are not waited for", Rule: "8 strict",
		Mark: "away-replicas-awaited", Old: "	r.expected = n\n", New: "	r.expected = 0 * n\n",
		Dir: "redisstore", Run: "TestReplicasThatAreAway",
	},
	{
		Name: "a sentinel that hangs holds up a renewal", Rule: "8 strict",
		Mark: "hanging-sentinel", Old: "			go r.countAgain(", New: "			r.countAgain(",
		Dir: "redisstore", Run: "TestASentinelThatHangs",
	},
	{
		Name: "a yes that changes nothing is not written", Rule: "8 strict",
		Mark: "yes-is-written", Old: "  redis.call('PEXPIRE', lock, left)", New: "  if redis.call('PTTL', lock) ~= left then redis.call('PEXPIRE', lock, left) end",
		Dir: "redisstore", Run: "TestEachYesIsAWrite",
	},
	{
		Name: "another server is taken for the same", Rule: "8 fail-over",
		Mark: "server-identity", Old: "	s.Tell(driver.Notice{})\n", New: "	_ = driver.Notice{}\n",
		Dir: "redisstore", Run: "TestAnotherServer",
	},
}
