package mutants

// simMutants break the production code that the simulator runs, or its model of the Redis scripts.
var simMutants = []Mutant{
	{
		Name: "simulation: validity is measured from the response",
		Mark: "ask-trust-from-send", Old: "	k.trust(sent, lease)\n", New: "	k.trust(now, lease)\n",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: no drift allowance",
		Mark: "drift", Old: "{ return ttl/100 + 2*time.Millisecond }", New: "{ return 0 }",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: the holder is notified late of expiry",
		Mark: "trust-end-told", Old: "	case now >= k.stop() && k.failing:", New: "	case now < k.stop()+Instant(time.Second):\n	case now >= k.stop() && k.failing:",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a late response grants the lock",
		Mark: "late-answer", Old: "case a.joined && !enough:", New: "case false && !enough:",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a canceled acquire leaves its claim behind",
		Mark: "cancelled-acquire-leaves", Old: "a.Sent != 0 && !a.refused", New: "false && !a.refused",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a claim with a join in flight leaves no tombstone",
		Mark: "doubt-leaves-tombstone", Old: "if k != nil && !k.Doubt {", New: "if k != nil {",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a join ignores its tombstone",
		Mark: "model-join-after-leave", Old: "; left {", New: "; left && false {",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a grant is dated from its receipt",
		Mark: "grant-date", Old: "st.Asked = k.Asked", New: "st.Asked = now",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: an unwanted grant is kept",
		Mark: "unwanted-grant-dropped", Old: "	case k == nil:\n		return true", New: "	case k == nil:\n		return false",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: waiters do not poll when the lease expires",
		Mark: "wake-at-lease-end", Old: "	return min(left, fallbackPoll)", New: "	return time.Hour + min(left, fallbackPoll)",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: waiters do not poll a foreign holder",
		Mark: "look-after-foreign-holder", Old: "a.Foreign || ", New: "",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: waiters do not poll after a new subscription",
		Mark: "subscription-look", Old: "b.pollWithin(k, spread, now)", New: "_ = spread",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a requeued claim keeps its ticket",
		Mark: "model-new-ticket", Old: "		ticket, prev = nextTicket(), highest\n",
		New: "		ticket, prev = nextTicket(), highest\n		if was := c.counter(j.ID); was != 0 {\n			ticket = was\n		}\n		c.Set(j.ID, digits(ticket), hour)\n",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: tickets ignore the counter",
		Mark: "model-ticket-above-last", Old: "		return max(highest+1+uint64(j.Room), floor)", New: "		return floor",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: tickets come from client clocks",
		Mark: "model-ticket-above-last", Old: "		return max(highest+1+uint64(j.Room), floor)", New: "		return floor + 20000*uint64(j.Channel[1]-'0')",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: tickets ignore the clock",
		Mark: "model-ticket-from-clock", Old: "			floor = uint64(s.Now)\n", New: "			floor = 1\n",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a renewal recreates a lost lock",
		Mark: "model-renewal-never-creates", Old: "	c.seal, c.sealed = c.Get(c.Sealed)\n", New: "	if !c.taken {\n		c.Set(c.Lock, r.Token, r.TTL)\n		return c.reply(\"held\", Reply{Ticket: r.Ticket, Lease: r.TTL})\n	}\n	c.seal, c.sealed = c.Get(c.Sealed)\n",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a release does not check the holder",
		Mark: "model-release-compares", Old: "	token, share := c.holds(l.ID)\n", New: "	token, share := c.holds(l.ID)\n	if share == nil {\n		token = c.value\n	}\n",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a release does not hand off the lock",
		Mark: "model-release-hands-over", Old: "		c.promote(\"\")\n", New: "		_ = c\n",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a repeated join does not recognize its own hold",
		Mark: "model-join-knows-claim", Old: "; token != \"\" {", New: "; token != \"\" && false {",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a join bypasses the queue",
		Mark: "model-join-keeps-order", Old: "	if waiting == 0 && !c.sealed", New: "	if !c.sealed",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: a poll does not hand off a free lock",
		Mark: "model-look-hands-on", Old: "		if ticket, e := c.promote(j.ID);", New: "		if ticket, e := uint64(0), (Entry{});",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: dead waiters are not skipped",
		Mark: "model-skip-dead", Old: "		case !ok || first.ID != me && c.Subscribers(e.Channel) == 0 && !c.ahead(\"!poll \"+e.Channel, polls):\n			c.remove(first.ID)", New: "		case !ok || first.ID != me && c.Subscribers(e.Channel) == 0 && !c.ahead(\"!poll \"+e.Channel, polls):\n			return 0, Entry{}",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "a response older than a notification postpones the poll",
		Mark: "overtaken-answer", Old: "if !overtaken {", New: "if true {",
		Dir: "internal/lines", Run: "TestNotificationBeforeResponse",
	},
	{
		Name: "the next claim to poll is not woken",
		Mark: "next-poller-wakes", Old: "		b.wakePoller(k.Name)\n", New: "",
		Dir: "internal/lines", Run: "TestRequeuedPollerWakesNextClaim",
	},
	{
		Name: "simulation: no process is notified of a gap",
		Mark: "sim-gap-told-to-all", Old: "		c.notify(\"p\\n\\n\" + digits(int64(gap)) + \"\\n\" + c.Lock)\n", New: "",
		Dir: "verify/sim", Run: "TestRegressionSeeds",
	},
	{
		Name: "an expired grant is processed after its process has rejoined",
		Mark: "lost-grant-look", Old: "settle(id)\n", New: "",
		Dir: "redisstore", Run: "TestTheScriptsAreTheModel",
	},
	{
		Name: "simulation: readers are not counted",
		Mark: "count-readers", Old: "		used += e.Weight()\n		if used > e.Capacity() {\n			return", New: "		used += e.Weight()\n		if e.Mode == Exclusive && used > e.Capacity() {\n			return",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: the queue never expires",
		Mark: "model-queue-limit", Old: "left != -2 && left < ms-minute {", New: "left != -2 && false {",
		Dir: "verify/sim", Run: "TestSeeds",
	},
	{
		Name: "simulation: an acquisition succeeds without replication",
		Mark: "sim-join-replicas", Old: "			}\n		})\n		at, has := s.epoch, s.replicas.acked(p, got.State == \"held\")", New: "			}\n		})\n		at, has := s.epoch, true",
		Dir: "verify/sim", Run: "TestStrictSeeds",
	},
	{
		Name: "simulation: a renewal succeeds without replication",
		Mark: "sim-renewal-replicas", Old: "TTL: ttl.Milliseconds()})\n		})\n		at, has := s.epoch, s.replicas.acked(p, got.State == \"held\")", New: "TTL: ttl.Milliseconds()})\n		})\n		at, has := s.epoch, true",
		Dir: "verify/sim", Run: "TestStrictSeeds",
	},
	{
		Name: "simulation: a handoff succeeds without replication",
		Mark: "sim-hand-over-replicas", Old: "Unsure: w.plan.strict", New: "Unsure: false",
		Dir: "verify/sim", Run: "TestStrictSeeds",
	},
	{
		Name: "simulation: a release succeeds without replication",
		Mark: "sim-release-replicas", Old: "lines.Remember(k), k == nil || k.Held(),", New: "lines.Remember(k), false,",
		Dir: "verify/sim", Run: "TestStrictSeeds",
	},
	{
		Name: "a script differs from its model",
		Mark: "model-twin", Old: "  redis.call('SET', tombstone, '1', 'PX', tombstone_ms)\n", New: "",
		Dir: "redisstore", Run: "TestTheScriptsAreTheModel",
	},
}
