# Burn rate alerts: how fast a service uses up its error budget, for each client cluster and imported port, from Envoy metrics.
# No proxy counts the requests to an unavailable import, so that time counts too, from the metrics of the federation servers.
# The objective is 99.9 % of the requests, and of the time, within 30 days. It is set in the first rule only.
#
# Each alert checks a long window, which shows that the error rate matters, and a short one, which shows that it continues.
# Services with less than one request in ten seconds have too few requests for an alert.
groups:
  # One group, because rules use the results of earlier rules.
  - name: isthmus-burn-rate
    rules:
      - record: isthmus:allowed_errors:ratio
        expr: vector(0.001)
      - record: isthmus:requests:rate5m
        expr: |
          sum by (cluster, envoy_cluster_name) (rate(envoy_cluster_upstream_rq_completed{envoy_cluster_name=~"[^/]+/[^/]+"}[5m]))
      - record: isthmus:errors:ratio_rate5m
        # Envoy has no error counter before the first error.
        expr: |
          (
            sum by (cluster, envoy_cluster_name) (rate(envoy_cluster_upstream_rq_xx{envoy_cluster_name=~"[^/]+/[^/]+", envoy_response_code_class="5"}[5m]))
            or 0 * isthmus:requests:rate5m
          ) / isthmus:requests:rate5m
      - record: isthmus:requests:rate30m
        expr: |
          sum by (cluster, envoy_cluster_name) (rate(envoy_cluster_upstream_rq_completed{envoy_cluster_name=~"[^/]+/[^/]+"}[30m]))
      - record: isthmus:errors:ratio_rate30m
        # Envoy has no error counter before the first error.
        expr: |
          (
            sum by (cluster, envoy_cluster_name) (rate(envoy_cluster_upstream_rq_xx{envoy_cluster_name=~"[^/]+/[^/]+", envoy_response_code_class="5"}[30m]))
            or 0 * isthmus:requests:rate30m
          ) / isthmus:requests:rate30m
      - record: isthmus:requests:rate1h
        expr: |
          sum by (cluster, envoy_cluster_name) (rate(envoy_cluster_upstream_rq_completed{envoy_cluster_name=~"[^/]+/[^/]+"}[1h]))
      - record: isthmus:errors:ratio_rate1h
        # Envoy has no error counter before the first error.
        expr: |
          (
            sum by (cluster, envoy_cluster_name) (rate(envoy_cluster_upstream_rq_xx{envoy_cluster_name=~"[^/]+/[^/]+", envoy_response_code_class="5"}[1h]))
            or 0 * isthmus:requests:rate1h
          ) / isthmus:requests:rate1h
      - record: isthmus:requests:rate6h
        expr: |
          sum by (cluster, envoy_cluster_name) (rate(envoy_cluster_upstream_rq_completed{envoy_cluster_name=~"[^/]+/[^/]+"}[6h]))
      - record: isthmus:errors:ratio_rate6h
        # Envoy has no error counter before the first error.
        expr: |
          (
            sum by (cluster, envoy_cluster_name) (rate(envoy_cluster_upstream_rq_xx{envoy_cluster_name=~"[^/]+/[^/]+", envoy_response_code_class="5"}[6h]))
            or 0 * isthmus:requests:rate6h
          ) / isthmus:requests:rate6h
      - record: isthmus:unavailable:ratio_rate5m
        expr: max by (client_cluster, import) (rate(isthmus_import_unavailable_seconds_total[5m]))
      - record: isthmus:unavailable:ratio_rate30m
        expr: max by (client_cluster, import) (rate(isthmus_import_unavailable_seconds_total[30m]))
      - record: isthmus:unavailable:ratio_rate1h
        expr: max by (client_cluster, import) (rate(isthmus_import_unavailable_seconds_total[1h]))
      - record: isthmus:unavailable:ratio_rate6h
        expr: max by (client_cluster, import) (rate(isthmus_import_unavailable_seconds_total[6h]))

      - alert: IsthmusBurnRateFast
        expr: |
          isthmus:errors:ratio_rate1h > on () group_left () 14.4 * isthmus:allowed_errors:ratio
          and isthmus:errors:ratio_rate5m > on () group_left () 14.4 * isthmus:allowed_errors:ratio
          and isthmus:requests:rate1h > 0.1
        labels: {severity: critical}
        annotations:
          summary: Requests from {{ $labels.cluster }} to {{ $labels.envoy_cluster_name }} fail
          description: >-
            {{ $value | humanizePercentage }} of the requests from {{ $labels.cluster }} to {{ $labels.envoy_cluster_name }} failed within
            one hour. At this rate, the error budget of 30 days is used up in two days. Find out which cluster serves them.
          runbook: docs/runbooks/burn-rate.md

      - alert: IsthmusBurnRateSlow
        expr: |
          isthmus:errors:ratio_rate6h > on () group_left () 6 * isthmus:allowed_errors:ratio
          and isthmus:errors:ratio_rate30m > on () group_left () 6 * isthmus:allowed_errors:ratio
          and isthmus:requests:rate6h > 0.1
        labels: {severity: warning}
        annotations:
          summary: Some requests from {{ $labels.cluster }} to {{ $labels.envoy_cluster_name }} fail
          description: >-
            {{ $value | humanizePercentage }} of the requests from {{ $labels.cluster }} to {{ $labels.envoy_cluster_name }} failed within
            six hours. At this rate, the error budget of 30 days is used up in five days. Find out which cluster serves them.
          runbook: docs/runbooks/burn-rate.md

      - alert: IsthmusUnavailabilityFast
        expr: |
          isthmus:unavailable:ratio_rate1h > on () group_left () 14.4 * isthmus:allowed_errors:ratio
          and isthmus:unavailable:ratio_rate5m > on () group_left () 14.4 * isthmus:allowed_errors:ratio
        labels: {severity: critical}
        annotations:
          summary: The import {{ $labels.import }} was unavailable in {{ $labels.client_cluster }}
          description: >-
            Clients could not connect for {{ $value | humanizePercentage }} of one hour. At this rate, the error budget of 30 days
            is used up in two days. Run `isthmus incidents --since 1h` to see the causes.
          runbook: docs/runbooks/burn-rate.md

      - alert: IsthmusUnavailabilitySlow
        expr: |
          isthmus:unavailable:ratio_rate6h > on () group_left () 6 * isthmus:allowed_errors:ratio
          and isthmus:unavailable:ratio_rate30m > on () group_left () 6 * isthmus:allowed_errors:ratio
        labels: {severity: warning}
        annotations:
          summary: The import {{ $labels.import }} was unavailable in {{ $labels.client_cluster }}
          description: >-
            Clients could not connect for {{ $value | humanizePercentage }} of six hours. At this rate, the error budget of 30 days
            is used up in five days. Run `isthmus incidents --since 6h` to see the causes.
          runbook: docs/runbooks/burn-rate.md
