# Prometheus alert rules for `leasehold serve`. Each runbook_url is a path in the leasehold repository: prefix it with the
# address of your copy. If the page is behind a proxy, change page_url too.
groups:
  - name: leasehold-serve
    rules:
      # A job keeps its last known health while it cannot be read, so that an outage does not resolve its alerts.
      - record: leasehold:job_unhealthy
        expr: |
          leasehold_job_unhealthy
          or (
            leasehold:job_unhealthy
            and on (job, instance) up
            unless on (job, instance) leasehold_store_all_jobs_read == 1
            unless on (job, instance) leasehold_store_all_schedules_read == 1
          )

      - alert: LeaseholdStoreUnreachable
        expr: leasehold_store_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot read its lock store"
          runbook_url: docs/guides/operators.md#store-unreachable

      # No other alert can begin while the server is down. This expects a scrape job named leasehold.
      - alert: LeaseholdServeDown
        expr: up{job="leasehold"} == 0 or absent(up{job="leasehold"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "leasehold serve at {{ or $labels.instance $labels.job }} cannot be scraped"
          runbook_url: docs/guides/operators.md#serve-down

      - alert: LeaseholdJobsUnread
        # Healthy jobs without a schedule may be left out, because they raise no alert.
        expr: leasehold_store_all_jobs_read == 0 unless on (job, instance) leasehold_store_all_schedules_read == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Some jobs are not monitored; the page at {{ $labels.instance }} says why"
          runbook_url: docs/guides/operators.md#unread-data

      - alert: LeaseholdStorePartlyUnread
        expr: leasehold_store_unreadable == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The store's {{ $labels.part }} cannot be read; the page at {{ $labels.instance }} says why"
          runbook_url: docs/guides/operators.md#unread-data

      # The delay leaves time for a failover.
      - alert: LeaseholdStoreError
        expr: leasehold_store_finding{severity="error"} == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The store of {{ $labels.instance }} fails the check {{ $labels.code }}"
          runbook_url: docs/guides/operators.md#store-error-or-warning

      # Exclude the warnings that you accept, as in {severity="warning", code!~"persistence|replicas"}.
      - alert: LeaseholdStoreWarning
        expr: leasehold_store_finding{severity="warning"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The store of {{ $labels.instance }} has a warning in the check {{ $labels.code }}"
          runbook_url: docs/guides/operators.md#store-error-or-warning

      # The job's grace has already passed when a run counts as missed.
      - alert: LeaseholdJobMissed
        expr: leasehold:job_unhealthy{state="missed"} == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} missed a run, and has not succeeded since"
          page_url: &page "http://{{ $labels.instance }}/?filter={{ $labels.name | urlquery }}"
          runbook_url: docs/guides/operators.md#job-missed

      # The run can still start. It becomes missed at the next planned time.
      - alert: LeaseholdJobBlocked
        expr: leasehold:job_unhealthy{state="blocked"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} is late, because its lock is held"
          page_url: *page
          runbook_url: docs/guides/operators.md#job-missed

      # Each success resolves the other alerts, so they overlook a job that fails every second time.
      - alert: LeaseholdJobFlapping
        expr: leasehold_job_problem_streaks >= 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} keeps failing or missing runs between successes"
          page_url: *page
          runbook_url: docs/guides/operators.md#job-failed

      # The delay leaves time for a retry.
      - alert: LeaseholdJobFailed
        expr: leasehold:job_unhealthy{state="failed"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} failed, and has not succeeded since"
          page_url: *page
          runbook_url: docs/guides/operators.md#job-failed

      - alert: LeaseholdJobMissing
        expr: leasehold:job_unhealthy{state="missing"} == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} is expected, but has no run records"
          page_url: *page
          runbook_url: docs/guides/operators.md#job-missing

      # Without --expect-job, this notices only the loss of all jobs, and only until one of them runs again.
      - alert: LeaseholdStoreEmptied
        expr: leasehold_store_jobs == 0 and max_over_time(leasehold_store_jobs[7d]) > 0
        labels:
          severity: critical
        annotations:
          summary: "The store of {{ $labels.instance }} had jobs, and now has none"
          runbook_url: docs/guides/operators.md#job-missing

      - alert: LeaseholdJobFromFuture
        expr: leasehold:job_unhealthy{state="future"} == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has a run from the future, so a clock is wrong"
          page_url: *page
          runbook_url: docs/guides/operators.md#job-from-the-future

      - alert: LeaseholdJobContested
        expr: leasehold:job_unhealthy{state="contested"} == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} is started on two schedules; update the other hosts, or give each job its own name"
          page_url: *page
          runbook_url: docs/guides/operators.md#job-contested

      # Raise the limit above your longest work. Exclude intended holds with the server's --ignore-hold.
      - alert: LeaseholdHolderStuck
        expr: leasehold_lock_held_seconds > 3600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has been held for more than an hour"
          page_url: *page
          runbook_url: docs/guides/operators.md#holder-stuck

      # The delay leaves time for the next holder to take over.
      - alert: LeaseholdLockAbandoned
        expr: leasehold_lock_abandoned == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The last holder of {{ $labels.name }} did not finish its work"
          page_url: *page
          runbook_url: docs/guides/operators.md#lock-abandoned
