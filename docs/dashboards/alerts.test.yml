# Tests of the alert rules: promtool test rules alerts.test.yml
rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: one lost lease is told, and forgotten after some minutes
    interval: 1m
    input_series:
      - series: leasehold_losses_total{store="redis", class="invoice", reason="expired", instance="a"}
        values: 0x5 1x20
      - series: leasehold_losses_total{store="redis", class="invoice", reason="not_held", instance="a"}
        values: 0x25
    alert_rule_test:
      - alertname: LeaseholdLeasesLost
        eval_time: 5m
        exp_alerts: []
      - alertname: LeaseholdLeasesLost
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, store: redis, class: invoice, reason: expired}
            exp_annotations:
              summary: "Leases of class invoice in redis were lost: expired"
              runbook_url: docs/reference/metrics.md#leases-are-lost
      - alertname: LeaseholdLeasesLost
        eval_time: 20m
        exp_alerts: []

  - name: a store that answers no renewals is told before it fails in all
    interval: 30s
    input_series:
      - series: leasehold_store_call_seconds_count{store="etcd", verb="renew", outcome="ok", instance="a"}
        values: 0+3x10 30x20
      - series: leasehold_store_call_seconds_count{store="etcd", verb="renew", outcome="no_answer", instance="a"}
        values: 0x10 0+3x20
      - series: leasehold_store_call_seconds_count{store="redis", verb="renew", outcome="ok", instance="a"}
        values: 0+3x30
    alert_rule_test:
      - alertname: LeaseholdRenewalsFail
        eval_time: 5m
        exp_alerts: []
      - alertname: LeaseholdRenewalsFail
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, store: etcd}
            exp_annotations:
              summary: Leases in etcd are not renewed, and will be lost
              runbook_url: docs/reference/metrics.md#the-store-does-not-answer

  - name: a tenth of the calls fails for long enough
    interval: 1m
    input_series:
      - series: leasehold_store_call_seconds_count{store="redis", verb="request", outcome="ok", instance="a"}
        values: 0+90x30
      - series: leasehold_store_call_seconds_count{store="redis", verb="request", outcome="error", instance="a"}
        values: 0+10x30
    alert_rule_test:
      - alertname: LeaseholdStoreFails
        eval_time: 4m
        exp_alerts: []
      - alertname: LeaseholdStoreFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, store: redis}
            exp_annotations:
              summary: 10% of the calls to redis fail
              runbook_url: docs/reference/metrics.md#the-store-does-not-answer

  - name: a holder that never lets go is told, and a line that is served is not
    interval: 1m
    input_series:
      - series: leasehold_waiters{store="redis", class="stuck", instance="a"}
        values: 2x30
      - series: leasehold_acquisitions_total{store="redis", class="stuck", instance="a"}
        values: 7x30
      - series: leasehold_waiters{store="redis", class="busy", instance="a"}
        values: 2x30
      - series: leasehold_acquisitions_total{store="redis", class="busy", instance="a"}
        values: 0x30
      # Another process is served.
      - series: leasehold_acquisitions_total{store="redis", class="busy", instance="b"}
        values: 0+5x30
      - series: leasehold_waiters{store="redis", class="election", instance="a"}
        values: 1x30
    alert_rule_test:
      - alertname: LeaseholdNobodyIsServed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, store: redis, class: stuck}
            exp_annotations:
              summary: Locks of class stuck in redis are waited for, and nobody got one in 10 minutes
              runbook_url: docs/reference/metrics.md#nobody-is-served

  - name: a late holder at a fence is told
    interval: 1m
    input_series:
      - series: leasehold_fence_refusals_total{job="files", instance="a"}
        values: 0x5 1x10
    alert_rule_test:
      - alertname: LeaseholdFenceRefusesHolders
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: files, instance: a}
            exp_annotations:
              summary: A fence of a refused a late holder
              runbook_url: docs/reference/metrics.md#a-fence-refuses-holders
