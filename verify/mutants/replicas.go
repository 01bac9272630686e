package mutants

// replicaMutants remove the default safeguards against a failover of Redis and against eviction.
var replicaMutants = []Mutant{
	{
		Name: "by default, a lock waits for no replica",
		File: "redisstore/failover.go", Func: "Store.guardsFailovers",
		Old: "s.opts.Replicas != NoReplicas", New: "false",
		Dir: "redisstore", Run: "TestDefaultRuleBehindOneAddress/the_only_replica_hangs",
	},
	{
		Name: "a WAIT that times out counts as an acknowledgment",
		File: "redisstore/failover.go", Func: "guardedWrite.confirm",
		Old: "int(wait.Val())", New: "g.awaited",
		Dir: "redisstore", Run: "TestDefaultRuleBehindOneAddress/the_only_replica_hangs",
	},
	{
		Name: "a master that Sentinel no longer names is trusted",
		File: "redisstore/sentinel_report.go", Func: "sentinelReport.names",
		Old: "return r.master[\"runid\"] == m.run ||", New: "return true ||",
		Dir: "redisstore", Run: "TestWhetherAWriteCounts",
	},
	{
		Name: "a master that Sentinel lists as a replica is trusted",
		File: "redisstore/sentinel_vote.go", Func: "vote",
		Old: " || r.hasReplaced(m)", New: "",
		Dir: "redisstore", Run: "TestWhetherAWriteCounts",
	},
	{
		Name: "a silent replica is excused before Sentinel reports its failure",
		File: "redisstore/sentinel_vote.go", Func: "vote",
		Old: "t.failedVotes > t.workingVotes && 2*t.failedVotes >= voters", New: "voters > 0",
		Dir: "redisstore", Run: "TestSentinelExcusesAReplicaOnlyAfterItHasFailed",
	},
	{
		Name: "a new process does not pause for a replica that may have been promoted",
		File: "redisstore/sentinel_vote.go", Func: "vote",
		Old: "t.replicas > len(m.Replicas)", New: "false",
		Dir: "redisstore", Run: "TestWhetherAWriteCounts",
	},
	{
		Name: "a Sentinel that is cut off with the master vouches for it",
		File: "redisstore/sentinel_report.go", Func: "newSentinelReport",
		Old: "2*outOfTouch <= r.sentinels", New: "outOfTouch >= 0",
		Dir: "redisstore", Run: "TestWhetherAWriteCounts",
	},
	{
		Name: "a minimum of replicas ignores the Sentinels",
		File: "redisstore/rule.go", Func: "write.needsOpinion",
		Old: "w.topology == withSentinel &&", New: "w.topology == withSentinel && !w.hasMinimum() &&",
		Dir: "redisstore", Run: "TestMinimumOfReplicasHeedsTheSentinels",
	},
	{
		Name: "a silent replica fails a renewal",
		File: "redisstore/rule.go", Func: "write.checkSilence",
		Old: "w.renews() &&", New: "false &&",
		Dir: "redisstore", Run: "TestDefaultRuleBehindOneAddress/the_only_replica_hangs",
	},
	{
		Name: "a renewal counts although the voters reach the replica",
		File: "redisstore/rule.go", Func: "write.checkSilence",
		Old: "o.replicasUnreachable ||", New: "true ||",
		Dir: "redisstore", Run: "TestWhetherAWriteCounts",
	},
	{
		Name: "half of the voters excuse a renewal",
		File: "redisstore/opinion.go", Func: "isMajority",
		Old: "2*votes > voters", New: "2*votes >= voters",
		Dir: "redisstore", Run: "TestWhetherAWriteCounts",
	},
	{
		Name: "only the listed Sentinels vote on a renewal",
		File: "redisstore/sentinel_vote.go", Func: "vote",
		Old: "max(t.sentinels, listed)", New: "listed",
		Dir: "redisstore", Run: "TestWhetherAWriteCounts",
	},
	{
		Name: "a master of a Cluster vouches for one that it cannot reach",
		File: "redisstore/cluster_vote.go", Func: "clusterReport.reachesOnlyMaster",
		Old: " && mayReach(master)", New: "",
		Dir: "redisstore", Run: "TestWhetherAWriteCounts",
	},
	{
		Name: "a release stays on a replaced master",
		File: "redisstore/failover.go", Func: "Store.prepareWrite",
		Old: "(g.needsReplica() || s.kind.Sentinel)", New: "g.needsReplica()",
		Dir: "redisstore", Run: "TestReleaseIsRepeatedOnTheNewMaster",
	},
	{
		Name: "an unconfirmed mark refuses a duplicate",
		File: "redisstore/internal/protocol/script.go", Func: "Scripts.joinOnce",
		Old: " || reliesOnMark)", New: ")",
		Dir: "redisstore", Run: "TestRefusalNeedsAConfirmedMark",
	},
	{
		Name: "a refusal by a mark writes nothing",
		File: "redisstore/internal/protocol/scripts/join.lua",
		Old:  "if confirms and value then", New: "if false then",
		Dir: "redisstore", Run: "TestRefusalNeedsAConfirmedMark",
	},
	{
		Name: "a mark that was withdrawn during WAIT refuses a duplicate",
		File: "redisstore/internal/protocol/script.go", Func: "Scripts.joinOnce",
		Old: "holder.Val() != r.Value", New: "false",
		Dir: "redisstore", Run: "TestMarkThatIsWithdrawnDuringWaitRefusesNothing",
	},
	{
		Name: "a cache fill waits for a replica",
		File: "redisstore/rule.go", Func: "write.needsReplica",
		Old: "w.purpose != protocol.Expendable", New: "true",
		Dir: "redisstore", Run: "TestCacheFillNeedsNoReplica",
	},
	{
		Name: "a hidden replica is not awaited",
		File: "redisstore/failover.go", Func: "guardedWrite.planWait",
		Old: "g.master.Hidden && k.probe.isDue(elapsed.Now())", New: "false",
		Dir: "redisstore", Run: "TestHiddenReplicaIsAwaited",
	},
	{
		Name: "a handoff is not confirmed by a replica",
		File: "redisstore/failover.go", Func: "Store.confirmsGrants",
		Old: "s.guardsFailovers() && mayFailOver", New: "false && mayFailOver",
		Dir: "redisstore", Run: "TestHandoffWaitsForAReplica",
	},
	{
		Name: "an evicting server grants a job",
		File: "redisstore/eviction.go", Func: "Store.checkEviction",
		Old: "c.OnSeal == lease.SealFail || ", New: "",
		Dir: "redisstore", Run: "TestEvictingServerRefusesWhatItCouldLose/LRU_with_many_keys",
	},
	{
		Name: "a server that hides its memory limit never counts as full",
		File: "internal/eviction/eviction.go", Func: "Monitor.Observe",
		Old: " || now < m.fullUntil", New: "",
		Dir: "redisstore", Run: "TestServerWithoutALimitIsRefusedWhileItEvicts",
	},
}
