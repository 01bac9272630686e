# Input for promtool test rules. Time starts at 0, and each series has one sample a minute.
rule_files:
  - ../../../../../packaging/alerts.yml

tests:
  - name: a long hold fires until it is released, even if a read fails
    interval: 1m
    input_series:
      - {series: 'redlatch_long_hold_seconds{name="deploy"}', values: 3720x2 stale 3720x2 stale}
    alert_rule_test:
      - {alertname: RedlatchLockHeldLong, eval_time: 1m}
      - alertname: RedlatchLockHeldLong
        eval_time: 4m
        exp_alerts:
          - exp_labels: {name: deploy, severity: warning}
            exp_annotations:
              summary: Lock deploy has been held for 1h 2m 0s; see redlatch who.
      - {alertname: RedlatchLockHeldLong, eval_time: 9m}

  - name: a late job fires until it succeeds, unless it is paused
    interval: 1m
    input_series:
      - {series: 'redlatch_job_deadline_timestamp_seconds{name="late"}', values: 300x8 stale 300 9000x9}
      - {series: 'redlatch_job_paused{name="late"}', values: 0+0x20}
      - {series: 'redlatch_job_deadline_timestamp_seconds{name="paused"}', values: 300x20}
      - {series: 'redlatch_job_paused{name="paused"}', values: 1x20}
      - {series: 'redlatch_job_deadline_timestamp_seconds{name="healthy"}', values: 300+60x20}
      - {series: 'redlatch_job_paused{name="healthy"}', values: 0+0x20}
    alert_rule_test:
      - {alertname: RedlatchJobMissed, eval_time: 7m}
      - alertname: RedlatchJobMissed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {name: late, severity: warning}
            exp_annotations:
              summary: Job late has not succeeded by its deadline; see redlatch history.
      - {alertname: RedlatchJobMissed, eval_time: 13m}

  - name: a failed job fires until it succeeds, unless it is paused or a retry succeeds soon
    interval: 1m
    input_series:
      - {series: 'redlatch_job_failed{name="failed"}', values: 1x8 0+0x10}
      - {series: 'redlatch_job_paused{name="failed"}', values: 0+0x20}
      - {series: 'redlatch_job_failed{name="paused"}', values: 1x20}
      - {series: 'redlatch_job_paused{name="paused"}', values: 1x20}
      - {series: 'redlatch_job_failed{name="retried"}', values: 0 0 1 1 0+0x16}
    alert_rule_test:
      - alertname: RedlatchJobFailed
        eval_time: 4m
        exp_alerts:
          - exp_labels: {name: failed, severity: warning}
            exp_annotations:
              summary: The last run of job failed did not succeed; see redlatch history.
      - {alertname: RedlatchJobFailed, eval_time: 12m}

  - name: a job vanishes only if a complete read lacks its history
    interval: 1m
    input_series:
      - {series: 'redlatch_snapshot_complete{instance="a"}', values: 1x20}
      - {series: 'redlatch_job_deadline_timestamp_seconds{instance="a",name="lost"}', values: 9000 stale}
      - {series: 'redlatch_job_paused{instance="a",name="lost"}', values: 0 stale}
      - {series: 'redlatch_job_deadline_timestamp_seconds{instance="a",name="no-longer-expected"}', values: 9000 stale}
      - {series: 'redlatch_job_paused{instance="a",name="no-longer-expected"}', values: 0+0x20}
      - {series: 'redlatch_job_deadline_timestamp_seconds{instance="a",name="*"}', values: 9000 stale}
      - {series: 'redlatch_job_deadline_timestamp_seconds{instance="a",name="retired"}', values: 9000 stale}
      - {series: 'redlatch_job_retired{instance="a",name="retired"}', values: _ 1x20}
      - {series: 'redlatch_store_up{instance="b"}', values: 1x20}
      - {series: 'redlatch_snapshot_complete{instance="b"}', values: 1 0+0x19}
      - {series: 'redlatch_job_deadline_timestamp_seconds{instance="b",name="unreachable"}', values: 9000 stale}
    alert_rule_test:
      - {alertname: RedlatchJobVanished, eval_time: 10m}
      - alertname: RedlatchJobVanished
        eval_time: 11m
        exp_alerts:
          - exp_labels: {instance: a, name: lost, severity: warning}
            exp_annotations:
              summary: The history of job lost is gone, so missed runs are not detected.

  - name: an outage fires, but a short one does not
    interval: 1m
    input_series:
      - {series: 'redlatch_store_up{instance="a"}', values: 1 0 1 0 0 0 1}
    alert_rule_test:
      - {alertname: RedlatchStoreDown, eval_time: 1m}
      - alertname: RedlatchStoreDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations:
              summary: redlatch serve on a cannot read the store; see redlatch doctor.
      - {alertname: RedlatchStoreDown, eval_time: 6m}

  - name: incomplete or intermittent reads fire, but one failed read does not
    interval: 1m
    input_series:
      - {series: 'redlatch_snapshot_complete{instance="a"}', values: 0+0x12}
      - {series: 'redlatch_snapshot_complete{instance="b"}', values: 1 stale 1x10}
      - {series: 'redlatch_store_up{instance="b"}', values: 1 0 1x10}
      - {series: 'redlatch_store_up{instance="c"}', values: 1 0 1 0 1 0 1 0 1 0 1 0 1}
    alert_rule_test:
      - alertname: RedlatchSnapshotIncomplete
        eval_time: 12m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: redlatch serve on a reads the store only partly or intermittently; see its dashboard and log.
          - exp_labels: {instance: c, severity: warning}
            exp_annotations:
              summary: redlatch serve on c reads the store only partly or intermittently; see its dashboard and log.

  - name: a risk of eviction fires until the server is safe, even if a check fails
    interval: 1m
    input_series:
      - {series: 'redlatch_eviction_risk{instance="a"}', values: 0 0 1 1 stale 1 0+0x5}
      - {series: 'redlatch_eviction_risk{instance="roomy"}', values: 0+0x11}
    alert_rule_test:
      - {alertname: RedlatchEvictionRisk, eval_time: 1m}
      - alertname: RedlatchEvictionRisk
        eval_time: 4m
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations:
              summary: The store of redlatch serve on a can evict locks, so jobs may run twice; see redlatch doctor.
      - {alertname: RedlatchEvictionRisk, eval_time: 10m}

  - name: a failed scrape fires only for serve
    interval: 1m
    input_series:
      - {series: 'redlatch_store_up{instance="a"}', values: 1 stale}
      - {series: 'up{instance="a"}', values: 1 0+0x10}
      - {series: 'up{instance="unrelated"}', values: 1 0+0x10}
    alert_rule_test:
      - alertname: RedlatchServeDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: redlatch serve on a cannot be scraped, so its other alerts cannot fire.
