package mutants

// replicaMutants remove the default safeguards against a failover of Redis and against eviction.
var replicaMutants = []Mutant{
	{
		Name: "by default, a lock waits for no replica",
		File: "redisstore/failover.go", Func: "Store.waitsByDefault",
		Old: "s.opts.Replicas == 0", New: "false",
		Dir: "redisstore", Run: "TestDefaultRuleBehindOneAddress/the_only_replica_hangs",
	},
	{
		Name: "a WAIT that times out counts as an acknowledgment",
		File: "redisstore/failover.go", Func: "guardedWrite.confirm",
		Old: " && waited.Val() > 0", New: "",
		Dir: "redisstore", Run: "TestDefaultRuleBehindOneAddress/the_only_replica_hangs",
	},
	{
		Name: "a master that Sentinel no longer names is trusted",
		File: "redisstore/sentinel_report.go", Func: "sentinelReport.names",
		Old: "return r.master[\"runid\"] == m.run ||", New: "return true ||",
		Dir: "redisstore", Run: "TestRestartedFormerMasterGrantsNothing",
	},
	{
		Name: "a master that Sentinel lists as a replica is trusted",
		File: "redisstore/sentinels.go", Func: "Store.askSentinels",
		Old: "r.hasReplaced(m) &&", New: "false &&",
		Dir: "redisstore", Run: "TestNewProcessOnAFormerMasterGrantsNothing",
	},
	{
		Name: "a silent replica is excused before Sentinel reports its failure",
		File: "redisstore/sentinels.go", Func: "Store.askSentinels",
		Old: "failedVotes > workingVotes && 2*failedVotes >= voters", New: "failedVotes+workingVotes+voters > 0",
		Dir: "redisstore", Run: "TestSentinelExcusesAReplicaOnlyAfterItHasFailed",
	},
	{
		Name: "a handoff is not confirmed by a replica",
		File: "redisstore/failover.go", Func: "Store.confirmsGrants",
		Old: "s.waitsByDefault() && mayFailOver", New: "false && mayFailOver",
		Dir: "redisstore", Run: "TestHandoffWaitsForAReplica",
	},
	{
		Name: "an evicting server grants a job",
		File: "redisstore/eviction.go", Func: "Store.checkEviction",
		Old: "c.OnSeal == lease.SealFail || ", New: "",
		Dir: "redisstore", Run: "TestEvictingServerRefusesWhatItCouldLose/LRU_with_many_keys",
	},
}
