package mutants

// zookeeperMutants remove protections from the ZooKeeper store.
var zookeeperMutants = []Mutant{
	{
		Name: "a delayed write overwrites a recreated ZooKeeper node",
		Mark: "zk-write-checks-marker", Old: "markerPath(u.path, u.marker)", New: "u.path",
		Dir: "zkstore", Run: "TestDelayedWriteDoesNotOverwriteRecreatedNode",
	},
	{
		Name: "a lease outlasts its ZooKeeper session",
		Mark: "zk-lease-within-session", Old: "min(p.sent, p.expires.Add(-st.Lease))", New: "p.sent",
		Dir: "zkstore", Run: "TestNoLeaseOutlastsLastKnownContact",
	},
	{
		Name: "a ping counts before the ZooKeeper leader knows of it",
		Mark: "zk-leader-knows-ping", Old: "sent.Add(-t.tick)", New: "sent",
		Dir: "zkstore", Run: "TestLeaseIsBackdatedToWhatLeaderKnows",
	},
	{
		Name: "a late response extends trust in an abandoned session",
		Mark: "zk-abandoned-session", Old: "!t.abandoned", New: "true",
		Dir: "zkstore", Run: "TestAbandonedSessionGainsNoTrust",
	},
	{
		Name: "a seal counts from before its write commits",
		Mark: "zk-seal-from-commit", Old: "if j.NewSeal", New: "if false",
		Dir: "zkstore", Run: "TestBreakCoversRenewalDuringItsWrite",
	},
	{
		Name: "a seal ends by an old sample of the ZooKeeper clock",
		Mark: "zk-seal-needs-new-sample", Old: "seal.Closed()", New: "false",
		Dir: "zkstore", Run: "TestOldClockSampleDoesNotEndNewSeal",
	},
	{
		Name: "a sweep deletes a node whose fence is ahead of the clock",
		Mark: "zk-sweep-keeps-fence", Old: " && n.Queue.Last < uint64(cutoff.UnixMicro())", New: "",
		Dir: "zkstore", Run: "TestSweepKeepsNodesThatAreNeeded",
	},
	{
		Name: "a response is based on a cached ZooKeeper node",
		Mark: "zk-no-cached-response", Old: "u.cached || confirmed.sent", New: "confirmed.sent",
		Dir: "zkstore", Run: "TestCachedNodeBacksNoResponse",
	},
}
