# Tests for `promtool test rules`: each alert fires and clears. Annotations are compared in full.
rule_files: [../health.yaml]
evaluation_interval: 5s
tests:
  - name: the gateways of a cluster stop and start again
    interval: 5s
    input_series:
      - {series: 'isthmus_problems{instance="1",problem="none",severity="critical",cluster=""}', values: 0x60}
      - {series: 'isthmus_problems{instance="1",problem="no_gateway",severity="critical",cluster="west"}', values: _x5 1x10 stale _x20}
      - {series: 'isthmus_problems{instance="2",problem="no_gateway",severity="critical",cluster="west"}', values: _x5 1x10 stale _x20}
      - {series: 'isthmus_problems{instance="1",problem="no_leader",severity="critical",cluster=""}', values: 1x60}
    alert_rule_test:
      - {eval_time: 25s, alertname: IsthmusOutage}
      - eval_time: 60s
        alertname: IsthmusOutage
        exp_alerts:
          - exp_labels: {severity: critical, problem: no_gateway, cluster: west}
            exp_annotations:
              summary: Traffic or catalog changes fail because of cluster west
              description: >-
                The federation servers report the problem no_gateway. Run `isthmus check` to see the affected services and the next
                step.
              runbook: docs/runbooks/problems.md
      - {eval_time: 170s, alertname: IsthmusOutage}

  - name: some exports conflict until they are corrected
    interval: 1m
    input_series:
      - {series: 'isthmus_problems{instance="1",problem="conflicting_exports",severity="warning",cluster=""}', values: 1x8 0x10}
    alert_rule_test:
      - {eval_time: 4m, alertname: IsthmusDegraded}
      - eval_time: 7m
        alertname: IsthmusDegraded
        exp_alerts:
          - exp_labels: {severity: warning, problem: conflicting_exports}
            exp_annotations:
              summary: The clusterset is degraded
              description: >-
                The federation servers have reported the problem conflicting_exports for five minutes. Run `isthmus check` to see
                the affected services and the next step.
              runbook: docs/runbooks/problems.md
      - {eval_time: 12m, alertname: IsthmusDegraded}

  - name: a link is slow for ten minutes, which raises only its own alert
    interval: 1m
    input_series:
      - {series: 'isthmus_problems{instance="1",problem="link_slow",severity="warning",cluster="east"}', values: 1x10 stale}
      - {series: 'isthmus_slow_link_round_trip_seconds{instance="1",from="east",to="west"}', values: 0.38x10 stale}
    alert_rule_test:
      - {eval_time: 30s, alertname: IsthmusLinkSlow}
      - eval_time: 2m
        alertname: IsthmusLinkSlow
        exp_alerts:
          - exp_labels: {severity: warning, from: east, to: west}
            exp_annotations:
              summary: The link between east and west is slow
              description: >-
                A round trip takes 380ms, which is far more than usual. The network is slow, not the services. Run `isthmus
                incidents --since 1h` to see the affected clients.
              runbook: docs/runbooks/problems.md
      - {eval_time: 8m, alertname: IsthmusDegraded}
      - {eval_time: 12m, alertname: IsthmusLinkSlow}
