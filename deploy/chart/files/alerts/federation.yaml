# Alerts for the control plane. `runbook` is a page of this repository. Setup: docs/operations/monitoring.md.
groups:
  - name: isthmus-federation
    rules:
      - alert: IsthmusControlPlaneDown
        # The second condition: every server reports that there is no quorum, although one may still claim to be the leader. The
        # last one: no server is scraped, and no agent reports a connection to one.
        expr: |
          max(isthmus_raft_has_leader) == 0
          or count(isthmus_problems{problem=~"no_leader|no_quorum"} > 0) == count(isthmus_problems{problem="none", severity="critical"})
          or max(isthmus_agent_connected) == 0
          or absent(isthmus_raft_has_leader) unless on () (max(isthmus_agent_connected) == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The federation control plane is down
          description: >-
            For one minute, the federation servers have had no leader or no agent has been connected to them. Traffic continues,
            but changes do not reach other clusters. Run `isthmus status` to find the servers that do not respond.
          runbook: docs/runbooks/control-plane-down.md

      - alert: IsthmusQuorumAtRisk
        expr: |
          sum(isthmus_raft_votes * isthmus_raft_has_leader) < max(isthmus_raft_voters)
          and sum(isthmus_raft_votes * isthmus_raft_has_leader) <= floor(max(isthmus_raft_voters) / 2) + 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The federation servers have no spare member for a quorum
          description: >-
            Only {{ $value }} of {{ with query "max(isthmus_raft_voters)" }}{{ . | first | value }}{{ end }} voting servers are
            available. If one more fails, no changes are possible. Restart or replace the missing server.
          runbook: docs/runbooks/quorum-at-risk.md

      - alert: IsthmusClusterStale
        expr: max by (cluster) (isthmus_cluster_alive) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.cluster }} is disconnected from the federation
          description: >-
            The lease of {{ $labels.cluster }} expired more than a minute ago. Changes in this cluster do not reach the others.
            Check its agent and the agent's connection to the federation servers.
          runbook: docs/runbooks/cluster-stale.md

      - alert: IsthmusPropagationSlow
        expr: max by (cluster) (isthmus_watch_lag_seconds) > 60
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: Changes reach cluster {{ $labels.cluster }} more than a minute late
          description: >-
            The oldest change that {{ $labels.cluster }} has not received is {{ $value | humanizeDuration }} old. Check whether
            one cluster lags or all clusters of one server do.
          runbook: docs/runbooks/propagation-slow.md

      - alert: IsthmusServerDiskLow
        # By default, a server rejects changes below 64 MiB.
        expr: isthmus_raft_disk_free_bytes < 256 * 1024 * 1024
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} is filling up
          description: It has {{ $value | humanize1024 }}B free. Enlarge the volume, or remove other files from it.
          runbook: docs/runbooks/servers.md

  - name: isthmus-certificates
    rules:
      - alert: IsthmusAuthorityEnding
        # Servers and agents extend their CAs, so this means a disconnected cluster.
        expr: |
          min by (cluster) (isthmus_cluster_authority_remaining_seconds) < 48 * 3600
          or min by (certificate) (isthmus_certificate_remaining_seconds{certificate="clusterset_authority"}) < 48 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The CA of {{ if $labels.cluster }}{{ $labels.cluster }}{{ else }}the clusterset{{ end }} expires within 48 hours
          description: >-
            It expires in {{ $value | humanizeDuration }}. After that, the certificates that it signed are rejected. Replace the CA.
          runbook: docs/runbooks/certificate-ending.md

      - alert: IsthmusCertificateEnding
        expr: max(isthmus_problems{problem="certificate_ending"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A certificate needs an operator
          description: >-
            A certificate has expired, its renewal is overdue, or it expires within 60 days and Isthmus cannot renew it. Run
            `isthmus check` to see which.
          runbook: docs/runbooks/certificate-ending.md

      - alert: IsthmusCertificateNotRenewed
        # Certificates are renewed at half of their lifetime. The largest value within two days stands for the lifetime.
        expr: |
          isthmus_certificate_remaining_seconds{certificate!~".*authority"}
            < 0.25 * max_over_time(isthmus_certificate_remaining_seconds{certificate!~".*authority"}[2d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ $labels.instance }} was not renewed
          description: >-
            The certificate "{{ $labels.certificate }}" of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}. It
            should have been renewed at half of its lifetime. The log of the process shows the cause.
          runbook: docs/runbooks/certificate-ending.md
