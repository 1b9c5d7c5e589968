# Alerts for the problems that `isthmus status`, `isthmus check` and the dashboard show. Problems with an alert of their own
# in the other files are left out.
groups:
  - name: isthmus-health
    rules:
      - alert: IsthmusOutage
        expr: |
          max by (problem, cluster) (
            isthmus_problems{severity="critical", problem!~"none|no_leader|no_quorum|cluster_expired|certificate_ending"}
          ) > 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: Traffic or catalog changes fail{{ if $labels.cluster }} because of cluster {{ $labels.cluster }}{{ end }}
          description: >-
            The federation servers report the problem {{ $labels.problem }}. Run `isthmus check` to see the affected services and the
            next step.
          runbook: docs/runbooks/problems.md

      - alert: IsthmusDegraded
        expr: |
          max by (problem, cluster) (
            isthmus_problems{severity="warning", problem!~"none|no_spare|server_silent|certificate_ending|link_slow"}
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clusterset is degraded{{ if $labels.cluster }} because of cluster {{ $labels.cluster }}{{ end }}
          description: >-
            The federation servers have reported the problem {{ $labels.problem }} for five minutes. Run `isthmus check` to see the
            affected services and the next step.
          runbook: docs/runbooks/problems.md

      - alert: IsthmusLinkSlow
        expr: max by (from, to) (isthmus_slow_link_round_trip_seconds)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The link between {{ $labels.from }} and {{ $labels.to }} is slow
          description: >-
            A round trip takes {{ $value | humanizeDuration }}, which is far more than usual. The network is slow, not the services.
            Run `isthmus incidents --since 1h` to see the affected clients.
          runbook: docs/runbooks/problems.md
