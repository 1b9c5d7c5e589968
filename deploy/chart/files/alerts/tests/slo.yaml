# Tests for `promtool test rules`: each alert fires and clears. Annotations are compared in full.
rule_files: [../slo.yaml]
evaluation_interval: 1m
tests:
  - name: 5 % of the requests fail for half an hour; one service has no errors, another one too few requests
    interval: 1m
    input_series:
      - {series: 'envoy_cluster_upstream_rq_completed{cluster="east",instance="e",envoy_cluster_name="demo/echo_8080"}', values: 0+600x200}
      - {series: 'envoy_cluster_upstream_rq_xx{cluster="east",instance="e",envoy_cluster_name="demo/echo_8080",envoy_response_code_class="5"}', values: _x60 0+30x30 900x109}
      - {series: 'envoy_cluster_upstream_rq_completed{cluster="east",instance="e",envoy_cluster_name="demo/good_80"}', values: 0+600x200}
      - {series: 'envoy_cluster_upstream_rq_completed{cluster="east",instance="e",envoy_cluster_name="demo/rare_80"}', values: 0+1x200}
      - {series: 'envoy_cluster_upstream_rq_xx{cluster="east",instance="e",envoy_cluster_name="demo/rare_80",envoy_response_code_class="5"}', values: 0+1x200}
      - {series: 'envoy_cluster_upstream_rq_completed{cluster="east",instance="e",envoy_cluster_name="isthmus_agent"}', values: 0+600x200}
      - {series: 'envoy_cluster_upstream_rq_xx{cluster="east",instance="e",envoy_cluster_name="isthmus_agent",envoy_response_code_class="5"}', values: 0+600x200}
    alert_rule_test:
      - {eval_time: 60m, alertname: IsthmusBurnRateFast}
      - eval_time: 85m
        alertname: IsthmusBurnRateFast
        exp_alerts:
          - exp_labels: {severity: critical, cluster: east, envoy_cluster_name: demo/echo_8080}
            exp_annotations:
              summary: Requests from east to demo/echo_8080 fail
              description: >-
                2.083% of the requests from east to demo/echo_8080 failed within one hour. At this rate, the error budget of 30
                days is used up in two days. Find out which cluster serves them.
              runbook: docs/runbooks/burn-rate.md
      - {eval_time: 100m, alertname: IsthmusBurnRateFast}
    promql_expr_test:
      - expr: isthmus:errors:ratio_rate5m{envoy_cluster_name="demo/good_80"}
        eval_time: 60m
        exp_samples: [{labels: 'isthmus:errors:ratio_rate5m{cluster="east",envoy_cluster_name="demo/good_80"}', value: 0}]

  - name: 1 % of the requests fail for hours, which raises only the slow alert
    interval: 5m
    input_series:
      - {series: 'envoy_cluster_upstream_rq_completed{cluster="east",instance="e",envoy_cluster_name="demo/echo_8080"}', values: 0+3000x200}
      - {series: 'envoy_cluster_upstream_rq_xx{cluster="east",instance="e",envoy_cluster_name="demo/echo_8080",envoy_response_code_class="5"}', values: 0x72 0+30x60 1800x67}
    alert_rule_test:
      - {eval_time: 6h, alertname: IsthmusBurnRateSlow}
      - eval_time: 11h
        alertname: IsthmusBurnRateSlow
        exp_alerts:
          - exp_labels: {severity: warning, cluster: east, envoy_cluster_name: demo/echo_8080}
            exp_annotations:
              summary: Some requests from east to demo/echo_8080 fail
              description: >-
                0.8194% of the requests from east to demo/echo_8080 failed within six hours. At this rate, the error budget of
                30 days is used up in five days. Find out which cluster serves them.
              runbook: docs/runbooks/burn-rate.md
      - {eval_time: 11h, alertname: IsthmusBurnRateFast}
      - {eval_time: 13h, alertname: IsthmusBurnRateSlow}

  - name: an import is unavailable for three minutes, and no proxy counts a request
    interval: 1m
    input_series:
      - {series: 'isthmus_import_unavailable_seconds_total{instance="1",client_cluster="east",import="demo/echo"}', values: 0x400 60 120 180x60}
      - {series: 'isthmus_import_unavailable_seconds_total{instance="2",client_cluster="east",import="demo/echo"}', values: 0x400 60 120 180x60}
    alert_rule_test:
      - {eval_time: 400m, alertname: IsthmusUnavailabilityFast}
      - eval_time: 404m
        alertname: IsthmusUnavailabilityFast
        exp_alerts:
          - exp_labels: {severity: critical, client_cluster: east, import: demo/echo}
            exp_annotations:
              summary: The import demo/echo was unavailable in east
              description: >-
                Clients could not connect for 5% of one hour. At this rate, the error budget of 30 days is used up in two
                days. Run `isthmus incidents --since 1h` to see the causes.
              runbook: docs/runbooks/burn-rate.md
      - {eval_time: 410m, alertname: IsthmusUnavailabilityFast}
      - eval_time: 410m
        alertname: IsthmusUnavailabilitySlow
        exp_alerts:
          - exp_labels: {severity: warning, client_cluster: east, import: demo/echo}
            exp_annotations:
              summary: The import demo/echo was unavailable in east
              description: >-
                Clients could not connect for 0.8333% of six hours. At this rate, the error budget of 30 days is used up in five
                days. Run `isthmus incidents --since 6h` to see the causes.
              runbook: docs/runbooks/burn-rate.md
      - {eval_time: 440m, alertname: IsthmusUnavailabilitySlow}
