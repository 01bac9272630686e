package mutants

// pythonMutants break the rules that the Python package implements itself.
var pythonMutants = []Mutant{
	// Hazard: A frozen agent stops renewing, or its response is read late.
	// Safeguard: Python's own deadline counts from the request, and a watcher enforces it.
	{
		Name: "a check's deadline counts from its response",
		Mark: "py-refresh", Old: "sent +", New: "_platform.now() +",
		Pytest: "test_trust.py::test_refresh_counts_from_its_request",
	},
	{
		Name: "a grant's deadline counts from its response",
		Mark: "py-grant", Old: "sent +", New: "_platform.now() +",
		Pytest: "test_trust.py::test_grant_counts_from_its_request",
	},
	{
		Name: "a grant that is read late is not checked",
		Mark: "py-stale-grant", Old: "_platform.now() >= hold.deadline", New: "False",
		Pytest: "test_trust.py::test_grant_that_is_read_at_its_deadline_is_checked",
	},
	{
		Name: "the watcher waits beyond the deadline",
		Mark: "py-watch", Old: "min(remaining,", New: "min(remaining + GRACE,",
		Pytest: "test_trust.py::test_watcher_reports_a_frozen_agent_at_the_deadline",
	},
	{
		Name: "a late release hides a loss",
		Mark: "py-release", Old: "_platform.now() < self.deadline and ", New: "",
		Pytest: "test_trust.py::test_unconfirmed_release_at_the_deadline_is_a_loss",
	},
	{
		Name: "a lost run is released as a success",
		Mark: "py-lost-run", Old: `outcome = {"failed": True}`, New: "pass",
		Pytest: "test_trust.py::test_lost_run_is_released_as_a_failure",
	},

	// Hazard: Work swallows the exception that stops it.
	// Safeguard: The exception is repeated, after a time for cleanup.
	{
		Name: "a swallowed cancellation is not repeated",
		Mark: "py-cancel-again", Old: "task.get_loop().call_later(_INTERVAL, self._cancel)", New: "pass",
		Pytest: "test_campaign.py::test_swallowed_cancellation_is_repeated_at_once",
	},
	{
		Name: "cleanup after a loss has no limit",
		Mark: "py-due", Old: " or _platform.now() - self._raised_at >= CLEANUP_TIME", New: "",
		Pytest: "test_campaign.py::test_cleanup_gets_three_seconds_from_each_cancellation",
	},

	// Hazard: A wait takes several requests.
	// Safeguard: Each request gets only the time that is left.
	{
		Name: "a stale grant restarts the wait",
		Mark: "py-wait-left", Old: "_platform.now() - started", New: "0",
		Pytest: "test_trust.py::test_stale_grant_leaves_only_the_rest_of_the_wait",
	},
	{
		Name: "a dropped value restarts the wait of a fill",
		Mark: "py-fill-wait", Old: "wait - int((_platform.now() - self._started) * 1000)", New: "wait",
		Pytest: "test_cache_protocol.py::test_second_wait_gets_only_the_rest_of_the_limit",
	},

	// Hazard: Code requests a lock that it already holds.
	// Safeguard: Only the holder reenters, with the same guarantees. A wait that cannot end is one attempt.
	{
		Name: "reentry does not check the outer hold",
		Mark: "py-reenter-check", Old: "await outer.check(transport)", New: "pass",
		Pytest: "test_nesting.py::test_reentry_checks_the_outer_hold",
	},
	{
		Name: "a task reenters the hold of its starter",
		Mark: "py-reenter-caller", Old: "hold.caller == caller", New: "True",
		Pytest: "test_nesting.py::test_other_names_clients_contexts_and_tasks_do_not_reenter",
	},
	{
		Name: "reentry ignores the options of the outer hold",
		Mark: "py-reenter-covers", Old: "_check_covers(hold, claim)", New: "pass",
		Pytest: "test_nesting.py::test_reentry_needs_the_guarantees_of_the_outer_hold",
	},
	{
		Name: "a block waits for itself",
		Mark: "py-deadlock", Old: "hold.scoped or ", New: "",
		Pytest: "test_nesting.py::test_wait_for_an_own_block_is_only_tried_even_with_limits",
	},

	// Hazard: A campaign fails repeatedly, or for another reason than its lock.
	// Safeguard: Only its own loss or outage repeats it, after a growing delay.
	{
		Name: "another lock's outage restarts a campaign",
		Mark: "py-campaign", Old: " and error.name == self._name", New: "",
		Pytest: "test_campaign.py::test_leader_campaigns_again_only_after_its_own_outage",
	},
	{
		Name: "a short term resets the delay between campaigns",
		Mark: "py-stable-term", Old: "> _STABLE_TERM", New: ">= 0",
		Pytest: "test_campaign.py::test_only_a_stable_term_resets_the_delay",
	},

	// Hazard: A job fails with the AlreadyDone of an inner job, which its caller takes for its own.
	// Safeguard: A warning names both jobs.
	{
		Name: "the AlreadyDone of an inner job causes no warning",
		Mark: "py-inner", Old: "_log.warning(", New: "print(",
		Pytest: "test_nesting.py::test_job_that_fails_with_the_result_of_another_job_warns",
	},

	// Hazard: A load ends after a forget, or after the loss of its lock.
	// Safeguard: It stores its value only while it has the lock or the current version.
	{
		Name: "a load stores its value after a loss",
		Mark: "py-fill-check", Old: "await run._hold.check(self._transport)", New: "pass",
		Pytest: "test_cache_protocol.py::test_value_is_not_stored_after_the_loss_of_its_lock",
	},
	{
		Name: "a load without the lock replaces a newer value",
		Mark: "py-fill-version", Old: "run or await self._entry.is_current(version)", New: "True",
		Pytest: "test_cache_protocol.py::test_load_without_the_lock_keeps_a_newer_value",
	},
	{
		Name: "an entry's version expires during a long load",
		Mark: "py-version-ttl", Old: " + _MAX_LOAD", New: "",
		Pytest: "test_cache_protocol.py::test_version_outlasts_its_value",
	},

	// Hazard: An earlier holder writes to a database.
	// Safeguard: The row of the fence rejects it, unless the store confirms a concurrent holder.
	{
		Name: "a rejected fence is admitted in Python",
		Mark: "py-fence", Old: "== 1", New: ">= 0",
		Pytest: "test_fences.py::test_earlier_or_other_holder_is_rejected",
	},
	{
		Name: "a concurrent holder writes without the store's confirmation",
		Mark: "py-fence-confirm", Old: "await self._renew(transport, None)", New: "pass",
		Pytest: "test_fences.py::test_concurrent_holder_is_admitted_only_if_the_store_confirms_it",
	},

	// Hazard: Different texts become the same name.
	// Safeguard: Names are validated, and an escaped text that is cut ends with its hash.
	{
		Name: "Python accepts a name with an empty segment",
		Mark: "py-name", Old: ` or "//" in checked`, New: "",
		Pytest: "test_name_rules.py::test_name_outside_the_rules_is_rejected",
	},
	{
		Name: "long texts with the same start share a name",
		Mark: "py-escape", Old: "_MAX_LENGTH - len(suffix)] + suffix", New: "_MAX_LENGTH]",
		Pytest: "test_name_rules.py::test_escape_keeps_different_texts_apart",
	},

	// Hazard: A converted redis-py lock waits, or its server fails.
	// Safeguard: The wait keeps its deadline and the grant its lease. An outage causes no fallback.
	{
		Name: "a converted lock sleeps beyond its deadline",
		Mark: "py-poll", Old: "min(left, _RETRY_DELAY)", New: "_RETRY_DELAY",
		Pytest: "test_redis_py_waiting.py::test_full_queue_is_polled_until_the_deadline",
	},
	{
		Name: "a converted lock keeps the short lease of its wait",
		Mark: "py-queued-lease", Old: "may_end_early", New: "False",
		Pytest: "test_redis_py_waiting.py::test_queued_grant_gets_its_whole_lease",
	},
	{
		Name: "an outage makes a converted lock fall back",
		Mark: "py-fallback", Old: " and not keyspace.served", New: "",
		Pytest: "test_redis_py_waiting.py::test_server_that_has_served_the_agent_causes_no_fallback",
	},
}
