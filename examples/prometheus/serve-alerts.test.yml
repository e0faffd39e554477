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
              runbook_url: docs/reference/metrics.md#the-store-does-not-answer
      - { alertname: LeaseholdStoreUnreachable, eval_time: 7m, exp_alerts: [] }

  - name: gaps in monitoring fire
    interval: 1m
    input_series:
      - { series: 'up{job="leasehold", instance="a"}', values: 0x6 }
      - { series: 'up{job="other", instance="b"}', values: 0x6 }
      - { series: 'leasehold_store_all_jobs_read{instance="c"}', values: 0x6 }
      - { series: 'leasehold_store_all_jobs_read{instance="d"}', values: 1x6 }
    alert_rule_test:
      - alertname: LeaseholdServeDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: leasehold, instance: a }
            exp_annotations:
              summary: leasehold serve at a cannot be scraped
              runbook_url: docs/guides/operators.md#a-live-page
      - alertname: LeaseholdJobsUnread
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, instance: c }
            exp_annotations:
              summary: Some jobs are not monitored; the page at c says why
              runbook_url: docs/guides/operators.md#a-live-page

  - name: missed and failed jobs fire until they succeed
    interval: 1m
    input_series:
      - { series: 'leasehold_job_state{name="report", state="succeeded"}', values: 1 stale _ _ 1 }
      - { series: 'leasehold_job_state{name="report", state="missed"}', values: _ 1 1 1 stale }
      - { series: 'leasehold_job_state{name="backup", state="failed"}', values: 1 1 1 1 stale }
    alert_rule_test:
      - { alertname: LeaseholdJobMissed, eval_time: 0m, exp_alerts: [] }
      - alertname: LeaseholdJobMissed
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, name: report, state: missed }
            exp_annotations:
              summary: The last due run of report has not started
              runbook_url: docs/guides/scheduled-jobs.md#monitoring-and-repair
      - alertname: LeaseholdJobFailed
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, name: backup, state: failed }
            exp_annotations:
              summary: The last due run of backup failed
              runbook_url: docs/guides/scheduled-jobs.md#monitoring-and-repair
      - { alertname: LeaseholdJobMissed, eval_time: 4m, exp_alerts: [] }
      - { alertname: LeaseholdJobFailed, eval_time: 4m, exp_alerts: [] }

  - name: a holder is stuck after an hour
    interval: 1m
    input_series:
      - { series: 'leasehold_lock_held_seconds{name="deploy"}', values: 60+60x70 }
    alert_rule_test:
      - { alertname: LeaseholdHolderStuck, eval_time: 59m, exp_alerts: [] }
      - alertname: LeaseholdHolderStuck
        eval_time: 60m
        exp_alerts:
          - exp_labels: { severity: warning, name: deploy }
            exp_annotations:
              summary: deploy has been held for more than an hour
              runbook_url: docs/guides/operators.md#inspecting-and-breaking-locks
