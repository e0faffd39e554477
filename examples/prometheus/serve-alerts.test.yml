# Tests of the alert rules: promtool test rules serve-alerts.test.yml
rule_files:
  - serve-alerts.yml

evaluation_interval: 1m

tests:
  - name: only a lasting outage fires
    interval: 1m
    input_series:
      - series: leasehold_store_up{instance="a"}
        values: 1 0 1 1 0 0 0 1
    alert_rule_test:
      - { alertname: LeaseholdStoreUnreachable, eval_time: 1m, exp_alerts: [] }
      - alertname: LeaseholdStoreUnreachable
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: a cannot read its lock store
              runbook_url: docs/guides/operators.md#store-unreachable
      - { alertname: LeaseholdStoreUnreachable, eval_time: 7m, exp_alerts: [] }

  - name: gaps in monitoring fire
    interval: 1m
    input_series:
      - { series: 'up{job="leasehold", instance="a"}', values: 0x6 }
      - { series: 'up{job="other", instance="b"}', values: 0x6 }
      - { series: 'leasehold_store_all_jobs_read{instance="c"}', values: 0x6 }
      - { series: 'leasehold_store_all_jobs_read{instance="d"}', values: 1x6 }
      - { series: 'leasehold_store_all_jobs_read{instance="many-ids"}', values: 0x6 }
      - { series: 'leasehold_store_all_schedules_read{instance="many-ids"}', values: 1x6 }
      - { series: 'leasehold_store_unreadable{instance="d", part="queues"}', values: 1x6 }
      - { series: 'leasehold_store_unreadable{instance="d", part="diagnosis"}', values: 0x6 }
    alert_rule_test:
      - alertname: LeaseholdServeDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: leasehold, instance: a }
            exp_annotations:
              summary: leasehold serve at a cannot be scraped
              runbook_url: docs/guides/operators.md#serve-down
      - alertname: LeaseholdJobsUnread
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, instance: c }
            exp_annotations:
              summary: Some jobs are not monitored; the page at c says why
              runbook_url: docs/guides/operators.md#unread-data
      - alertname: LeaseholdStorePartlyUnread
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, instance: d, part: queues }
            exp_annotations:
              summary: The store's queues cannot be read; the page at d says why
              runbook_url: docs/guides/operators.md#unread-data

  - name: a server that is no longer a target fires
    interval: 1m
    input_series:
      - { series: 'up{job="leasehold", instance="a"}', values: 1 stale }
    alert_rule_test:
      - alertname: LeaseholdServeDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: leasehold }
            exp_annotations:
              summary: leasehold serve at leasehold cannot be scraped
              runbook_url: docs/guides/operators.md#serve-down

  - name: missed and failed jobs fire until they succeed
    interval: 1m
    input_series:
      - { series: 'leasehold_job_unhealthy{instance="a", name="sales & tax", state="missed"}', values: 0 1 1 1 0 }
      - { series: 'leasehold_job_unhealthy{instance="a", name="backup", state="failed"}', values: 1 1 1 1 0 }
    alert_rule_test:
      - { alertname: LeaseholdJobMissed, eval_time: 0m, exp_alerts: [] }
      - alertname: LeaseholdJobMissed
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, name: sales & tax, state: missed }
            exp_annotations:
              summary: sales & tax missed a run, and has not succeeded since
              page_url: http://a/?filter=sales+%26+tax
              runbook_url: docs/guides/operators.md#job-missed
      - alertname: LeaseholdJobFailed
        eval_time: 2m
        exp_alerts: &backup-failed
          - exp_labels: { severity: warning, instance: a, name: backup, state: failed }
            exp_annotations:
              summary: backup failed, and has not succeeded since
              page_url: http://a/?filter=backup
              runbook_url: docs/guides/operators.md#job-failed
      - { alertname: LeaseholdJobMissed, eval_time: 4m, exp_alerts: [] }
      - { alertname: LeaseholdJobFailed, eval_time: 4m, exp_alerts: [] }

  # The store is down from minute 2, and the server from minute 13. At minute 24 the job has been deleted.
  - name: a job alert lasts through outages, and ends with the job
    interval: 1m
    input_series:
      - { series: 'up{instance="a"}', values: 1x12 0x10 1 }
      - { series: 'leasehold_store_all_jobs_read{instance="a"}', values: 1 1 stale _x21 1 }
      - { series: 'leasehold_job_unhealthy{instance="a", name="backup", state="failed"}', values: 1 1 stale }
    alert_rule_test:
      - { alertname: LeaseholdJobFailed, eval_time: 2m, exp_alerts: *backup-failed }
      - { alertname: LeaseholdJobFailed, eval_time: 12m, exp_alerts: *backup-failed }
      - { alertname: LeaseholdJobFailed, eval_time: 23m, exp_alerts: *backup-failed }
      - { alertname: LeaseholdJobFailed, eval_time: 24m, exp_alerts: [] }

  - name: a job alert ends with a success beside an unreadable job, and with its target
    interval: 1m
    input_series:
      - { series: 'up{instance="a"}', values: 1x4 }
      - { series: 'leasehold_store_all_jobs_read{instance="a"}', values: 0x4 }
      - { series: 'leasehold_job_unhealthy{instance="a", name="backup", state="failed"}', values: 1 1 1 0 }
      - { series: 'up{instance="replaced"}', values: 1 1 stale }
      - { series: 'leasehold_job_unhealthy{instance="replaced", name="backup", state="failed"}', values: 1 1 stale }
    alert_rule_test:
      - { alertname: LeaseholdJobFailed, eval_time: 2m, exp_alerts: *backup-failed }
      - { alertname: LeaseholdJobFailed, eval_time: 3m, exp_alerts: [] }

  - name: lost jobs fire, but a store that never had any does not
    interval: 1m
    input_series:
      - { series: 'leasehold_store_jobs{instance="a"}', values: 3 0 }
      - { series: 'leasehold_store_jobs{instance="only-locks"}', values: 0 0 }
      - { series: 'leasehold_job_unhealthy{instance="a", name="backup", state="missing"}', values: 0 1 }
    alert_rule_test:
      - alertname: LeaseholdStoreEmptied
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: The store of a had jobs, and now has none
              runbook_url: docs/guides/operators.md#job-missing
      - alertname: LeaseholdJobMissing
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, name: backup, state: missing }
            exp_annotations:
              summary: backup is expected, but has no run records
              page_url: http://a/?filter=backup
              runbook_url: docs/guides/operators.md#job-missing

  - name: findings, wrong clocks, contested jobs and abandoned locks fire
    interval: 1m
    input_series:
      - { series: 'leasehold_store_finding{instance="a", code="memory", severity="error"}', values: 1x5 }
      - { series: 'leasehold_store_finding{instance="a", code="clock", severity="warning"}', values: 1x5 }
      - { series: 'leasehold_job_unhealthy{instance="a", name="backup", state="future"}', values: 1x5 }
      - { series: 'leasehold_job_unhealthy{instance="a", name="report", state="contested"}', values: 1x5 }
      - { series: 'leasehold_lock_abandoned{instance="a", name="ledger"}', values: 1x5 }
    alert_rule_test:
      - alertname: LeaseholdStoreError
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, code: memory }
            exp_annotations:
              summary: The store of a fails the check memory
              runbook_url: docs/guides/operators.md#store-error-or-warning
      - alertname: LeaseholdStoreWarning
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, code: clock }
            exp_annotations:
              summary: The store of a has a warning in the check clock
              runbook_url: docs/guides/operators.md#store-error-or-warning
      - alertname: LeaseholdJobFromFuture
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, name: backup, state: future }
            exp_annotations:
              summary: backup has a run from the future, so a clock is wrong
              page_url: http://a/?filter=backup
              runbook_url: docs/guides/operators.md#job-from-the-future
      - alertname: LeaseholdJobContested
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, name: report, state: contested }
            exp_annotations:
              summary: report is started on two schedules; update the other hosts, or give each job its own name
              page_url: http://a/?filter=report
              runbook_url: docs/guides/operators.md#job-contested
      - alertname: LeaseholdLockAbandoned
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, name: ledger }
            exp_annotations:
              summary: The last holder of ledger did not finish its work
              page_url: http://a/?filter=ledger
              runbook_url: docs/guides/operators.md#lock-abandoned

  - name: a holder is stuck after an hour
    interval: 1m
    input_series:
      - { series: 'leasehold_lock_held_seconds{instance="a", name="deploy"}', values: 60+60x70 }
    alert_rule_test:
      - { alertname: LeaseholdHolderStuck, eval_time: 59m, exp_alerts: [] }
      - alertname: LeaseholdHolderStuck
        eval_time: 60m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, name: deploy }
            exp_annotations:
              summary: deploy has been held for more than an hour
              page_url: http://a/?filter=deploy
              runbook_url: docs/guides/operators.md#holder-stuck

  - name: blocked and flapping jobs are warnings
    interval: 1m
    input_series:
      - { series: 'leasehold_job_unhealthy{instance="a", name="backup", state="blocked"}', values: 1x2 }
      - { series: 'leasehold_job_problem_streaks{instance="a", name="sync"}', values: 1 2 3 }
    alert_rule_test:
      - { alertname: LeaseholdJobMissed, eval_time: 2m, exp_alerts: [] }
      - alertname: LeaseholdJobBlocked
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, name: backup, state: blocked }
            exp_annotations:
              summary: backup is late, because its lock is held
              page_url: http://a/?filter=backup
              runbook_url: docs/guides/operators.md#job-missed
      - { alertname: LeaseholdJobFlapping, eval_time: 1m, exp_alerts: [] }
      - alertname: LeaseholdJobFlapping
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, name: sync }
            exp_annotations:
              summary: sync keeps failing or missing runs between successes
              page_url: http://a/?filter=sync
              runbook_url: docs/guides/operators.md#job-failed

  - name: the alert of a retired job resolves although healthy IDs are left out
    interval: 1m
    input_series:
      - { series: 'up{job="leasehold", instance="a"}', values: 1x3 }
      - { series: 'leasehold_store_all_jobs_read{job="leasehold", instance="a"}', values: 0x3 }
      - { series: 'leasehold_store_all_schedules_read{job="leasehold", instance="a"}', values: 1x3 }
      - { series: 'leasehold_job_unhealthy{job="leasehold", instance="a", name="old", state="missed"}', values: 1 stale }
    alert_rule_test:
      - { alertname: LeaseholdJobMissed, eval_time: 3m, exp_alerts: [] }
