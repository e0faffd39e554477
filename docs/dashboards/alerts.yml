# Prometheus alert rules. Each runbook_url is a path in the leasehold repository: prefix it with the address of your copy.
groups:
  - name: leasehold
    rules:
      - alert: LeaseholdLeasesLost
        expr: sum by (store, class, reason) (increase(leasehold_losses_total[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Leases of class {{ $labels.class }} in {{ $labels.store }} were lost: {{ $labels.reason }}"
          runbook_url: docs/reference/metrics.md#leases-are-lost

      - alert: LeaseholdRenewalsFail
        expr: sum by (store) (rate(leasehold_store_call_seconds_count{verb="renew", outcome!="ok"}[2m])) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Leases in {{ $labels.store }} are not renewed, and will be lost"
          runbook_url: docs/reference/metrics.md#the-store-does-not-answer

      - alert: LeaseholdStoreFails
        expr: |
          sum by (store) (rate(leasehold_store_call_seconds_count{outcome!="ok"}[5m]))
            / sum by (store) (rate(leasehold_store_call_seconds_count[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.store }} fail"
          runbook_url: docs/reference/metrics.md#the-store-does-not-answer

      # Election standbys wait indefinitely. If your elections have custom classes, exclude those too.
      - alert: LeaseholdNobodyIsServed
        expr: |
          sum by (store, class) (min_over_time(leasehold_waiters{class!="election"}[10m])) > 0
            unless sum by (store, class) (increase(leasehold_acquisitions_total[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Locks of class {{ $labels.class }} in {{ $labels.store }} are waited for, and nobody got one in 10 minutes"
          runbook_url: docs/reference/metrics.md#nobody-is-served

      - alert: LeaseholdFenceRefusesHolders
        expr: sum by (job, instance) (increase(leasehold_fence_refusals_total[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "A fence of {{ $labels.instance }} refused a late holder"
          runbook_url: docs/reference/metrics.md#a-fence-refuses-holders
