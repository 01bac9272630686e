# Alerting rules for redlatch serve, for Prometheus 2.42 or later. Add this file to rule_files.
# keep_firing_for prevents a failed read or a restart of serve from resolving an alert.
groups:
  - name: redlatch
    rules:
      # serve decides which holds are unusually long; see --long-hold.
      - alert: RedlatchLockHeldLong
        expr: redlatch_long_hold_seconds > 0
        for: 2m
        keep_firing_for: 2m
        labels:
          severity: warning
        annotations:
          summary: Lock {{ $labels.name }} has been held for {{ $value | humanizeDuration }}; see redlatch who.

      - alert: RedlatchJobMissed
        expr: time() > redlatch_job_deadline_timestamp_seconds unless redlatch_job_paused == 1
        for: 2m
        keep_firing_for: 2m
        labels:
          severity: warning
        annotations:
          summary: Job {{ $labels.name }} has not succeeded by its deadline; see redlatch history.

      - alert: RedlatchJobFailed
        expr: redlatch_job_failed == 1 unless redlatch_job_paused == 1
        for: 2m
        keep_firing_for: 2m
        labels:
          severity: warning
        annotations:
          summary: The last run of job {{ $labels.name }} did not succeed; see redlatch history.

      # Without this rule, a store that loses its data would silence RedlatchJobMissed.
      # To retire a job without raising it, use redlatch history --forget or the dashboard.
      - alert: RedlatchJobVanished
        expr: |
          (last_over_time(redlatch_job_deadline_timestamp_seconds{name!="*"}[1d]) unless redlatch_job_paused unless redlatch_job_retired)
          and ignoring (name) redlatch_snapshot_complete == 1
        for: 10m
        keep_firing_for: 2m
        labels:
          severity: warning
        annotations:
          summary: The history of job {{ $labels.name }} is gone, so missed runs are not detected.

      - alert: RedlatchStoreDown
        expr: redlatch_store_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: redlatch serve on {{ $labels.instance }} cannot read the store; see redlatch doctor.

      # This rule has no delay, because an evicted lock or record is gone at once.
      - alert: RedlatchEvictionRisk
        expr: redlatch_eviction_risk == 1
        keep_firing_for: 2m
        labels:
          severity: critical
        annotations:
          summary: The store of redlatch serve on {{ $labels.instance }} can evict locks, so jobs may run twice; see redlatch doctor.

      # Intermittent failures keep restarting the delays of the other rules, so none of them fires.
      - alert: RedlatchSnapshotIncomplete
        expr: redlatch_snapshot_complete == 0 or changes(redlatch_store_up[5m]) > 1
        for: 10m
        keep_firing_for: 2m
        labels:
          severity: warning
        annotations:
          summary: redlatch serve on {{ $labels.instance }} reads the store only partly or intermittently; see its dashboard and log.

      # The second operand selects serve's targets, whatever their scrape job is called.
      - alert: RedlatchServeDown
        expr: up == 0 and last_over_time(redlatch_store_up[1d])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: redlatch serve on {{ $labels.instance }} cannot be scraped, so its other alerts cannot fire.
