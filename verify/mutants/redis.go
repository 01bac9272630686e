package mutants

// redisMutants break ownership checks, handoff order and notification handling in the Redis store.
var redisMutants = []Mutant{
	{
		Name: "a release does not compare", Rule: "7 release",
		Mark: "release-compares", Old: "local token, share = holds(id)\n", New: "local token, share = holds(id)\ntoken = token or value\n",
		Dir: "redisstore", Run: "TestConformance",
	},
	{
		Name: "the client library sends a release again", Rule: "6.5",
		Mark: "release-sent-once", Old: "		run = leaveScript.runOnce\n", New: "		run = leaveScript.run\n",
		Dir: "redisstore", Run: "TestAReleaseIsSentOnce",
	},
	{
		Name: "a replica is believed", Rule: "7 answer",
		Mark: "replica-not-believed", Old: " and about and redis.pcall('HDEL', about, '!')", New: " and false",
		Dir: "redisstore", Run: "TestAReplicaIsNotBelieved",
	},
	{
		Name: "a give-back does not compare the ticket", Rule: "7 grant",
		Mark: "give-back-compares", Old: " and ticket_of(token) ~= only then", New: " and false then",
		Dir: "redisstore", Run: "TestOnlyTheGrant",
	},
	{
		Name: "a give-back stops at the dead", Rule: "7 grant",
		Mark: "give-back-skips-dead", Old: "  local place = only == '' and", New: "  if only ~= '' then return answer('gone') end\n  local place =",
		Dir: "redisstore", Run: "TestAGrantIsGivenBackPast",
	},
	{
		Name: "an ID that begins another is the same", Rule: "7 keys",
		Mark: "renewal-whole-id", Old: "if held == token then", New: "if held then",
		Dir: "redisstore", Run: "TestARenewalNever|TestConformance",
	},
	{
		Name: "a release hands nothing over", Rule: "7 release",
		Mark: "release-hands-over", Old: "and not closed then", New: "and false then",
		Dir: "redisstore", Run: "TestHandOversCost|TestAReleaseHands",
	},
	{
		Name: "a join does not know its own claim", Rule: "7 join",
		Mark: "join-knows-claim", Old: "if token then", New: "if false then",
		Dir: "redisstore", Run: "TestTheSameJoin|TestConformance",
	},
	{
		Name: "a batched call ignores its context", Rule: "6.6",
		Mark: "batch-deadline", Old: "<-r.ctx.Done()", New: "<-b.quit",
		Dir: "redisstore", Run: "TestCanceledRequest",
	},
	{
		Name: "a hung batch blocks later calls", Rule: "6.6",
		Mark: "batch-passes-hung-call", Old: "len(b.queue) > 0", New: "false",
		Dir: "redisstore", Run: "TestHungBatch",
	},
	{
		Name: "a resent acquire leaves no tombstone", Rule: "6.5",
		Mark: "resent-join-in-doubt", Old: " || res.err != nil", New: "",
		Dir: "redisstore", Run: "TestLostBatchResponse",
	},
	{
		Name: "a batch overwrites a held lock", Rule: "7 join",
		Mark: "batch-name-is-free", Old: "'NX', ", New: "",
		Dir: "redisstore", Run: "TestBatchMembers",
	},
	{
		Name: "a batch ignores seals and tombstones", Rule: "7 join",
		Mark: "batch-name-is-open", Old: "== 0", New: ">= 0",
		Dir: "redisstore", Run: "TestBatchMembers",
	},
	{
		Name: "a batch ignores a name's last ticket", Rule: "7 ticket",
		Mark: "batch-above-last", Old: " and last < ticket", New: "",
		Dir: "redisstore", Run: "TestBatchMembers",
	},
	{
		Name: "a batch ignores the floor", Rule: "7 ticket",
		Mark: "batch-above-floor", Old: "floor >= ticket", New: "false",
		Dir: "redisstore", Run: "TestFencesSurvive",
	},
	{
		Name: "a join ignores the floor", Rule: "7 ticket",
		Mark: "ticket-above-floor", Old: "highest = floor", New: "highest = 0",
		Dir: "redisstore", Run: "TestFencesSurvive",
	},
	{
		Name: "a batch releases another holder's lock", Rule: "7 release",
		Mark: "batch-release-compares", Old: " and string.find(tokens[i], ARGV[i], 1, true) == 1", New: "",
		Dir: "redisstore", Run: "TestBatchMembers",
	},
	{
		Name: "a batch releases without a handoff", Rule: "7 release",
		Mark: "batch-release-hands-off", Old: "== 0", New: ">= 0",
		Dir: "redisstore", Run: "TestBatchMembers",
	},
	{
		Name: "a batch ignores its replicas", Rule: "8 strict",
		Mark: "batch-replicas", Old: "response.behind.confirmed()", New: "nil",
		Dir: "redisstore", Run: "TestBatchRequiresReplica",
	},
	{
		Name: "one script carries several names through an unknown proxy", Rule: "7 scripts",
		Mark: "batch-single-server", Old: " && s.singleServer()", New: "",
		Dir: "redisstore", Run: "TestConcurrentCallsShare",
	},
	{
		Name: "a probe accepts keys that are spread over shards", Rule: "7 scripts",
		Mark: "probe-finds-all-keys", Old: " && found[0] == int64(probeKeys)", New: "",
		Dir: "redisstore", Run: "TestBatchExcludesBehindShardingProxy",
	},
	{
		Name: "a release uses an exhausted pool", Rule: "7 release",
		Mark: "release-with-exhausted-pool", Old: "used >= limit", New: "used > limit",
		Dir: "redisstore", Run: "TestExhaustedPool/MaxActiveConns",
	},
	{
		Name: "a release does not compare where no claim waits", Rule: "7 release",
		Mark: "plain-release-compares", Old: "if token and string.find(token, id, 1, true) == 1 then", New: "if token then",
		Dir: "redisstore", Run: "TestConformance",
	},
	{
		Name: "a claim in doubt leaves no stone where no claim waits", Rule: "6.5",
		Mark: "plain-release", Old: " and remember ~= 'always'", New: "",
		Dir: "redisstore", Run: "TestACopyOfAJoin",
	},
	{
		Name: "a release opens a name at once that it should close", Rule: "7 release",
		Mark: "plain-release", Old: " and seal_ms == 0", New: "",
		Dir: "redisstore", Run: "TestConformance/seal",
	},
	{
		Name: "a join takes a name that is closed", Rule: "7 join",
		Mark: "free-name-is-free", Old: "KEYS[3], KEYS[5], KEYS[6])", New: "KEYS[3], KEYS[6])",
		Dir: "redisstore", Run: "TestConformance/seal",
	},
	{
		Name: "a join that comes after its leave takes the free name", Rule: "6.5",
		Mark: "free-name-is-free", Old: "KEYS[3], KEYS[5], KEYS[6])", New: "KEYS[3], KEYS[5])",
		Dir: "redisstore", Run: "TestAJoinThatComesAfter",
	},
	{
		Name: "a join passes those who wait", Rule: "7 join",
		Mark: "join-keeps-order", Old: "if waiting == 0 and not seal and fits(claim) then", New: "if not seal and fits(claim) then",
		Dir: "redisstore", Run: "TestWhoIsInTheWay",
	},
	{
		Name: "a join that comes after its leave takes the lock", Rule: "6.5",
		Mark: "join-after-leave", Old: "if strings[3] then return answer('left') end", New: "",
		Dir: "redisstore", Run: "TestAJoinThatComesAfter|TestConformance",
	},
	{
		Name: "a claim in doubt leaves no stone", Rule: "6.5",
		Mark: "doubt-leaves-tombstone", Old: "if k != nil && !k.Doubt {", New: "if k != nil {",
		Dir: "redisstore", Run: "TestACopyOfAJoin",
	},
	{
		Name: "SET comes before anything that is allowed under full memory", Rule: "7 order",
		Mark: "full-memory-order", Old: "    redis.call('DEL', lock)\n", New: "    redis.call('SET', stone or last, '1', 'PX', 1)\n    redis.call('DEL', lock)\n",
		Dir: "redisstore", Run: "TestALockIsHandedOverUnderFullMemory",
	},
	{
		Name: "a grant that cannot be told stands", Rule: "7 order",
		Mark: "untold-grant", Old: "if not refused and heard > 0 or", New: "if not refused or",
		Dir: "redisstore", Run: "TestWithoutTheRightToAsk",
	},
	{
		Name: "a grant without the right to publish stands", Rule: "7 order",
		Mark: "untold-grant", Old: "if not refused and heard > 0 or", New: "if refused or heard > 0 or",
		Dir: "redisstore", Run: "TestWithoutTheRightToPublish",
	},
	{
		Name: "a monitor's pattern is a subscriber", Rule: "7 order",
		Mark: "subscriber-not-monitor", Old: "if not e or id ~= me and subscribers(e.channel) == 0 and", New: "if not e or false and",
		Dir: "redisstore", Run: "TestAWaiterOfADeadProcess",
	},
	{
		Name: "a frozen process is granted once for each of its waiters", Rule: "7 order",
		Mark: "frozen-process-once", Old: "      if e and e.channel == channel then remove(all[i]) end\n", New: "",
		Dir: "redisstore", Run: "TestAFrozenProcess",
	},
	{
		Name: "a process that answered loses its places all the same", Rule: "7 order",
		Mark: "answered-process-keeps-places", Old: "  if not share then redis.call('HDEL', about, '!grant') end", New: "",
		Dir: "redisstore", Run: "TestAProcessThatAnswered|TestTheGrantsOfALiving",
	},
	{
		Name: "a claim is queued before the subscription is there", Rule: "7 subscription",
		Mark: "subscribe-before-queue", Old: "		sub = in.open(ctx)\n", New: "		in.start()\n",
		Dir: "redisstore", Run: "TestAReleaseHands|TestHandOversCost",
	},
	{
		Name: "a silent subscription is believed", Rule: "7 subscription",
		Mark: "silent-subscription", Old: "if asked && ", New: "if false && asked && ",
		Dir: "redisstore", Run: "TestASubscriptionThatDiesSilently",
	},
	{
		Name: "a waiter that looks again needs memory", Rule: "7 subscription",
		Mark: "look-needs-no-memory", Old: "if had ~= text then", New: "if true then",
		Dir: "redisstore", Run: "TestALockIsHandedOverUnderFullMemory",
	},
	{
		Name: "nobody looks after a new subscription", Rule: "7 subscription",
		Mark: "look-after-subscribe", Old: "	in.now = sub\n	in.mu.Unlock()\n	in.lookEverywhere()\n", New: "	in.now = sub\n	in.mu.Unlock()\n",
		Dir: "redisstore", Run: "TestANewSubscription",
	},
	{
		Name: "a connection that the client replaced is the same", Rule: "7 subscription",
		Mark: "replaced-connection", Old: "			if acks++; acks > channels {\n				return errReplaced\n			}", New: "			acks++",
		Dir: "redisstore", Run: "TestAConnectionThatTheClientReplaced",
	},
	{
		Name: "a grant counts from any server", Rule: "7 subscription",
		Mark: "grant-server", Old: "notifiable = false", New: "notifiable = k.waits.notifiable",
		Dir: "redisstore", Run: "TestAGrantByAnotherServer",
	},
	{
		Name: "a grant counts with any ticket", Rule: "7 grant",
		Mark: "grant-ticket", Old: ", ticket != k.Ticket:", New: ":",
		Dir: "redisstore", Run: "TestAGrantThatWasStuck",
	},
	{
		Name: "a grant is dated from its receipt", Rule: "7 grant",
		Mark: "grant-date", Old: "st.Asked = k.Asked", New: "st.Asked = now",
		Dir: "redisstore", Run: "TestAReleaseHands|TestConformance|TestAGrantThatComesBefore|TestHandOvers",
	},
	{
		Name: "an old grant is not confirmed", Rule: "7 grant",
		Mark: "old-grant-confirmed", Old: "case !a.joined && (!enough || a.Confirm):", New: "case false:",
		Dir: ".", Run: "TestAGrantThatIsOld",
	},
	{
		Name: "a grant that nobody waits for is kept", Rule: "7 grant",
		Mark: "unwanted-grant-returned", Old: "			_, _ = s.leave(ctx, name, leaving{id: id, only: ticket, remember: \"no\"})\n", New: "			_ = ctx\n",
		Dir: "redisstore", Run: "TestAGrantThatNobody",
	},
	{
		Name: "tickets are counted without the clock", Rule: "7 ticket",
		Mark: "ticket-from-clock", Old: "if least == 0 then least = now end", New: "",
		Dir: "redisstore", Run: "TestFencesGrow",
	},
	{
		Name: "tickets are the clock", Rule: "7 ticket",
		Mark: "ticket-above-last", Old: "return math.max(highest + 1 + room, least)", New: "return least",
		Dir: "redisstore", Run: "TestFencesGrow|TestConformance",
	},
	{
		Name: "a place by age lies below the fences of several holders", Rule: "7 ticket",
		Mark: "age-known-holder", Old: "value and not crowd and string.sub(value, #id + 1, #id + 1) == '.'", New: "value",
		Dir: "redisstore", Run: "TestTheScriptsAreTheModel",
	},
	{
		Name: "a place by age takes another claim's room", Rule: "7 ticket",
		Mark: "age-leaves-room", Old: "next[2] - (e and e.room or 0) - 1", New: "next[2] - 1",
		Dir: "redisstore", Run: "TestAClaimWithAnAge",
	},
	{
		Name: "tickets run ahead of the clock", Rule: "7 ticket",
		Mark: "ticket-not-ahead", Old: "if highest - now > AHEAD then room = 0 end", New: "",
		Dir: "redisstore", Run: "TestNoRoom",
	},
	{
		Name: "a free name is taken with a ticket below the last", Rule: "7 ticket",
		Mark: "free-name-ticket", Old: "#last == #ticket and last < ticket", New: "#last > 0",
		Dir: "redisstore", Run: "TestFencesGrow",
	},
	{
		Name: "a counter that somebody wrote over is a number", Rule: "7 ticket",
		Mark: "counter-is-number", Old: "string.match(text, '^%d+$') and tonumber(text)", New: "tonumber(text)",
		Dir: "redisstore", Run: "TestFencesGrow",
	},
	{
		Name: "tickets are counted where numbers have gaps", Rule: "7 ticket",
		Mark: "ticket-exact-range", Old: "return n and n < 9007199254740992 - 130 and n or 0", New: "return n or 0",
		Dir: "redisstore", Run: "TestFencesGrow",
	},
	{
		Name: "tickets lose digits", Rule: "7 ticket",
		Mark: "ticket-digits", Old: "return formatted[n] or string.format('%.0f', n) end", New: "return tostring(n) end",
		Dir: "redisstore", Run: "TestTheTokenIs|TestConformance",
	},
	{
		Name: "a renewal shortens", Rule: "4",
		Mark: "renewal-never-shortens", Old: "  if left < ms then left = ms end\n", New: "  left = ms\n",
		Dir: "redisstore", Run: "TestARenewalNever",
	},
	{
		Name: "the queue has no end", Rule: "7 keys",
		Mark: "queue-limit", Old: "    if left ~= -2 and left < ms - MINUTE and not covered then\n", New: "    if false then\n",
		Dir: "redisstore", Run: "TestNothingOverlaps|TestConformance",
	},
	{
		Name: "a key lands in another slot", Rule: "7 keys",
		Mark: "same-slot", Old: "	case !strings.Contains(key, \"}\"):", New: "	case true:",
		Dir: "redisstore", Run: "TestAllKeysOfAName|FuzzKeys",
	},
	{
		Name: "what belongs to a name begins with half a tag", Rule: "7 keys",
		Mark: "whole-hash-tag", Old: "	head, _, _ := strings.Cut(k.prefix, \"{\")\n	return head\n", New: "	return k.prefix\n",
		Dir: "redisstore", Run: "TestAllKeysOfAName|FuzzKeys",
	},
	{
		Name: "nobody looks after a foreign holder", Rule: "7 nets",
		Mark: "look-after-foreign-holder", Old: "a.Foreign || ", New: "",
		Dir: "internal/lines", Run: "TestPollDelay",
	},
	{
		Name: "who cannot be told waits for the end of the lease", Rule: "7 nets",
		Mark: "untold-waiter-looks", Old: "local hears = told()", New: "local hears = here > 0",
		Dir: "redisstore", Run: "TestWhereNobodyMayPublish",
	},
	{
		Name: "a release that finds waiters without places tells nobody", Rule: "7 nets",
		Mark: "release-wakes-placeless", Old: "tell('l\\n' .. lock, all)\n", New: "",
		Dir: "redisstore", Run: "TestAReleaseTellsThose",
	},
	{
		Name: "foreign clients starve", Rule: "7 nets",
		Mark: "gap-for-foreign", Old: "local due = turns >= TURNS or now_ms - since >= TURNS_MS", New: "local due = false",
		Dir: "redisstore", Run: "TestForeignClientsGetAGap",
	},
	{
		Name: "a break does not close the name", Rule: "7 break",
		Mark: "break-seals", Old: "  if victim == id and seal_ms > 0 then\n    seal_ms = lease", New: "  if victim == id and seal_ms > 0 then\n    seal_ms = 0",
		Dir: "redisstore", Run: "TestABreakKeeps",
	},
	{
		Name: "a break tells nobody", Rule: "7 break",
		Mark: "break-tells", Old: "  redis.pcall('PUBLISH', news,", New: "  local _ = (string.format)('%s',",
		Dir: "redisstore", Run: "TestAHolderListens|TestAWaiterThatIsBroken",
	},
	{
		Name: "a broken holder who seals has not answered", Rule: "7 scripts",
		Mark: "broken-holder-answers", Old: "and seal and not broken and", New: "and seal and victim == '' and",
		Dir: "redisstore", Run: "TestConformance/seal",
	},
	{
		Name: "a script calls what no user was told to grant", Rule: "7 scripts",
		Mark: "granted-commands-only", Old: "redis.call('HGET', about, '!grant')", New: "redis.call('HMGET', about, '!grant')[1]",
		Dir: "redisstore", Run: "TestEveryCommand|TestTheDocumented",
	},
	{
		Name: "a seal closes nothing", Rule: "7 scripts",
		Mark: "seal-closes", Old: "  if seal then return end\n", New: "",
		Dir: "redisstore", Run: "TestASealTells",
	},
	{
		Name: "a server that lost the scripts is an error", Rule: "7 scripts",
		Mark: "script-reload", Old: "return serverCode(err) == \"NOSCRIPT\"", New: "return false",
		Dir: "redisstore", Run: "TestScriptsAreSentAgain",
	},
	{
		Name: "another format's key is free", Rule: "7 scripts",
		Mark: "other-format", Old: "read(redis.call('GET', lock))", New: "read(redis.call('MGET', lock)[1])",
		Dir: "redisstore", Run: "TestKindsOfTrouble",
	},
	{
		Name: "an empty value is nobody's", Rule: "7 keys",
		Mark: "empty-value-holder", Old: "p.fields[0] != nil }", New: "p.fields[0] != nil && p.fields[0] != \"\" }",
		Dir: "redisstore", Run: "TestAnEmptyValue",
	},
	{
		Name: "a hold that a newer release took is out of reach", Rule: "7 scripts",
		Mark: "newer-release-hold", Old: "			h = lease.Holder{Foreign: r.value,", New: "			return lease.Standing{}, err\n			h = lease.Holder{Foreign: r.value,",
		Dir: "redisstore", Run: "TestAHoldThatANewer",
	},
	{
		Name: "who asks for what a newer release holds waits for it", Rule: "7 scripts",
		Mark: "newer-release-own-hold", Old: "firstError(err, r.newer())", New: "firstError(err)",
		Dir: "redisstore", Run: "TestAHoldThatANewer|TestKindsOfTrouble",
	},
	{
		Name: "in plain mode a connection that is refused is a lock that is held", Rule: "6.6",
		Mark: "plain-refused-connection", Old: "failed != nil && multi.Err() == nil && multi.Val() == nil {", New: "false && failed != nil {",
		Dir: "redisstore", Run: "TestKindsOfTroubleOfAConnection",
	},
	{
		Name: "a sealed name is not listed", Rule: "7 keys",
		Mark: "sealed-name-listed", Old: "		s.noteSeal(ctx, name, st, leaving{id: id, seal: seal})\n", New: "",
		Dir: "redisstore", Run: "TestConformance",
	},
	{
		Name: "a lock is taken that could not be released", Rule: "6.7",
		Mark: "releasable-only", Old: "redis.acl_check_cmd and not (", New: "false and (",
		Dir: "redisstore", Run: "TestLessOneRight",
	},
	{
		Name: "what could not be given an end stays", Rule: "6.7",
		Mark: "record-expiry", Old: "-- Where the end cannot be set, nothing is: there may be nothing yet that could have one.\nredis.call('PEXPIRE', record, life)\n", New: "",
		Dir: "redisstore", Run: "TestLessOneRight",
	},
	{
		Name: "a Ring is accepted", Rule: "7 scripts",
		Mark: "no-ring", Old: "	case interface{ Options() *redis.RingOptions }:\n", New: "	case interface{ never() }:\n",
		Dir: "redisstore", Run: "TestClientsThatAreRefused",
	},
	{
		Name: "a cluster's dead master is asked again and again", Rule: "8 cluster",
		Mark: "dead-master-backoff", Old: "case \"\", \"MOVED\"", New: "case \"MOVED\"",
		Dir: "redisstore", Run: "TestAClusterTells",
	},
	{
		Name: "a master that hangs holds up the renewals of all", Rule: "8 cluster",
		Mark: "masters-renew-apart", Old: "	if clusterOf(s.client) != nil {\n", New: "	if false {\n",
		Dir: "redisstore", Run: "TestAMasterThatHangs",
	},
	{
		Name: "a cluster's grants go where nobody of another slot hears them", Rule: "8 cluster",
		Mark: "grant-slot-channel", Old: "return redis.pcall('SPUBLISH', channel, message)", New: "return redis.pcall('PUBLISH', channel, message)",
		Dir: "redisstore", Run: "TestAClusterTells",
	},
	{
		Name: "a process subscribes in as many slots as it waits in", Rule: "8 cluster",
		Mark: "slot-subscription-limit", Old: "	if h.running >= h.most {\n", New: "	if false {\n",
		Dir: "redisstore", Run: "TestWaitersInManySlots",
	},
	{
		Name: "a fence that another one has used is believed", Rule: "9 guard",
		Mark: "used-fence", Old: "next.Fence > t.Fence || next == t", New: "next.Fence >= t.Fence",
		Dir: "fence", Run: "TestDuplicateFenceIsRejected",
	},
	{
		Name: "a resource forgets who has written", Rule: "9 guard",
		Mark: "register-remembers", Old: "	w.by = t\n	return write()", New: "	return write()",
		Dir: "fence", Run: "TestStaleWriterIsRejected",
	},
	{
		Name: "a write that failed does not count", Rule: "9 guard",
		Mark: "register-remembers", Old: "	w.by = t\n	return write()", New: "	err := write()\n	if err == nil {\n		w.by = t\n	}\n	return err",
		Dir: "fence", Run: "TestFailedWriteRecordsToken",
	},
	{
		Name: "writes of a resource are made at once", Rule: "9 guard",
		Mark: "one-write-a-time", Old: "	defer w.mu.Unlock()\n\n	if err", New: "	w.mu.Unlock()\n	if err",
		Dir: "fence", Run: "TestWritesAreSerializedPerResource",
	},
	{
		Name: "a service takes writes without a fence", Rule: "9 guard",
		Mark: "fence-required", Old: "		return Token{}, errMissing", New: "		return Token{1 << 63, \"\"}, nil",
		Dir: "fence", Run: "TestHandlerChecksTokens",
	},
	{
		Name: "a guard does not look whose the lock is", Rule: "9 guard",
		Mark: "guard-compares", Old: "if guard[1] ~= guard[2] then", New: "if false then",
		Dir: "redisstore", Run: "TestWhoHasLostTheLockChangesNothing",
	},
	{
		Name: "a guard is sent again by the client", Rule: "9 guard",
		Mark: "guard-sent-once", Old: "g.script.runOnce(", New: "g.script.run(",
		Dir: "redisstore", Run: "TestAGuardIsSentOnce",
	},
	{
		Name: "a guard's keys may be anywhere in a cluster", Rule: "9 guard",
		Mark: "guard-keys-slot", Old: "		if slot(key) != slot(lock) {\n", New: "		if false {\n",
		Dir: "redisstore", Run: "TestAGuardsKeys",
	},
}
