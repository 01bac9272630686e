package mutants

// sharesMutants break read-write locks and semaphores on Redis.
var sharesMutants = []Mutant{
	{
		Name: "games: the share of a dead reader does not end", Rule: "7 shares",
		Mark: "model-dead-share-ends", Old: "	if c.group != nil && c.ms() > c.group.soonest ||", New: "	if",
		Dir: "verify/sim", Run: "TestSeedsWithCrowds",
	},
	{
		Name: "one answer of two broken readers opens the name", Rule: "7 shares",
		Mark: "both-broken-readers-answer", Old: "    seal_text = string.sub(seal, 1, 11) .. string.sub(seal_text, 12, 22) .. string", New: "    seal_text = string.sub(seal_text, 1, 22) .. string",
		Dir: "redisstore", Run: "TestConformance$",
	},
	{
		Name: "a reader's short seal ends a longer one", Rule: "7 shares",
		Mark: "longest-seal", Old: "	if s.For > t.For {\n", New: "	if false {\n",
		Dir: "lease", Run: "TestQueue",
	},
	{
		Name: "a break of a lease that is nearly over closes nothing", Rule: "7 shares",
		Mark: "late-break-seals", Old: "		seal.For = max(seal.For, time.Millisecond)", New: "		_ = time.Millisecond",
		Dir: "redisstore", Run: "TestConformance$",
	},
	{
		Name: "a share that is over is renewed as long as another one lives", Rule: "7 shares",
		Mark: "ended-share", Old: " and now_ms <= tonumber(ends) then", New: " then",
		Dir: "redisstore", Run: "TestConformance$",
	},
	{
		Name: "games: a share that was lost is renewed on the value of others", Rule: "7 shares",
		Mark: "model-lost-share", Old: "	if before == nil {\n		c.Del(c.Shares)\n	}\n", New: "",
		Dir: "verify/sim", Run: "TestSeedsWithCrowds",
	},
	{
		Name: "games: permits are given without counting", Rule: "7 shares",
		Mark: "model-count-permits", Old: "&& c.group.used+need <= slots", New: "",
		Dir: "verify/sim", Run: "TestSeedsWithCrowds",
	},
	{
		Name: "games: a writer that does not fit loses its place", Rule: "7 shares",
		Mark: "model-writer-keeps-place", Old: "		case !c.fits(e.Slots, e.Need):\n", New: "		case !c.fits(e.Slots, e.Need):\n			c.remove(first.ID)\n",
		Dir: "verify/sim", Run: "TestSeedsWithCrowds",
	},
	{
		Name: "a dead writer keeps readers out", Rule: "7 shares",
		Mark: "subscriber-not-monitor", Old: "if not e or id ~= me and", New: "if not e or fits(e) and id ~= me and",
		Dir: "redisstore", Run: "TestADeadWriter",
	},
	{
		Name: "games: of several readers one is let in", Rule: "7 shares",
		Mark: "model-all-readers-in", Old: "c.taken && c.group == nil {", New: "c.taken {",
		Dir: "verify/sim", Run: "TestSeedsWithCrowds",
	},
	{
		Name: "games: a permit that is given back is nobody's", Rule: "7 shares",
		Mark: "model-permit-give-back", Old: "closed := !held &&", New: "closed := c.group != nil || !held &&",
		Dir: "verify/sim", Run: "TestSeedsWithCrowds",
	},
	{
		Name: "a dead holder's permit is counted as long as another one lives", Rule: "7 shares",
		Mark: "dead-permit-dropped", Old: "    if now_ms <= ends then\n", New: "    if ends > 0 then\n",
		Dir: "redisstore", Run: "TestADeadHoldersPermit",
	},
	{
		Name: "the lock's key ends before a share does", Rule: "7 shares",
		Mark: "longest-share-expiry", Old: "    left = math.max(ms, lasts())\n", New: "",
		Dir: "redisstore", Run: "TestTheScriptsAreTheModel",
	},
}
