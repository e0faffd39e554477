# Prometheus alert rules for `leasehold serve`. Each runbook_url is a path in the leasehold repository: prefix it with the
# address of your copy.
groups:
  - name: leasehold-serve
    rules:
      - alert: LeaseholdStoreUnreachable
        expr: leasehold_store_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot read its lock store"
          runbook_url: docs/reference/metrics.md#the-store-does-not-answer

      # No other rule can fire while the server is down. This expects a scrape job named leasehold.
      - alert: LeaseholdServeDown
        expr: up{job="leasehold"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "leasehold serve at {{ $labels.instance }} cannot be scraped"
          runbook_url: docs/guides/operators.md#a-live-page

      # The server's --grace has already passed when a run counts as missed.
      - alert: LeaseholdJobMissed
        expr: leasehold_job_state{state=~"missed|blocked"} == 1
        labels:
          severity: critical
        annotations:
          summary: "The last due run of {{ $labels.name }} has not started"
          runbook_url: docs/guides/scheduled-jobs.md#monitoring-and-repair

      # The delay leaves time for a retry.
      - alert: LeaseholdJobFailed
        expr: leasehold_job_state{state="failed"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The last due run of {{ $labels.name }} failed"
          runbook_url: docs/guides/scheduled-jobs.md#monitoring-and-repair

      - alert: LeaseholdJobsUnread
        expr: leasehold_store_all_jobs_read == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Some jobs are not monitored; the page at {{ $labels.instance }} says why"
          runbook_url: docs/guides/operators.md#a-live-page

      # Raise the limit above your longest work, or exclude names, as in {name!~"backup/.*"}.
      - alert: LeaseholdHolderStuck
        expr: leasehold_lock_held_seconds > 3600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has been held for more than an hour"
          runbook_url: docs/guides/operators.md#inspecting-and-breaking-locks
