# Alerts for traffic between clusters, from the metrics of agents and gateways.
groups:
  - name: isthmus-traffic
    rules:
      - alert: IsthmusFailoverActive
        expr: sum by (cluster) (isthmus_agent_exported_ports{answered=~"shared|elsewhere"}) > 0
        for: 1m
        labels: {severity: info}
        annotations:
          summary: Other clusters serve requests of clients in {{ $labels.cluster }}
          description: >-
            {{ $labels.cluster }} exports {{ $value }} ports whose local clients are routed to other clusters, partly or completely. The
            cluster is being drained, or too few of its endpoints are ready.
          runbook: docs/runbooks/failover-active.md

      - alert: IsthmusGatewaySaturated
        expr: isthmus_gateway_connections_active / ignoring (direction) group_left isthmus_gateway_connections_limit > 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Gateway {{ $labels.instance }} is near its connection limit
          description: >-
            The gateway uses {{ $value | humanizePercentage }} of its limit for {{ $labels.direction }} connections. At 100 % it refuses
            new ones. Add gateways or raise the limit.
          runbook: docs/runbooks/gateway-saturated.md

      - alert: IsthmusGatewayFull
        expr: increase(isthmus_gateway_refused_total{reason=~"too_many_connections|relay_limit|no_source_port|too_many_files"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: Gateway {{ $labels.instance }} refuses connections
          description: >-
            The gateway reached its connection limit and refused about {{ $value | humanize }} connections within five minutes. Add
            gateways or raise the limit.
          runbook: docs/runbooks/gateway-saturated.md
