# Alerts for Prometheus, over the jobs of prometheus.yml. Critical ones are worth being woken for.
groups:
  - name: proconsul-agents
    rules:
      - alert: ProconsulNoLeader
        expr: absent(consul_autopilot_healthy)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No server leads, nothing can be written.
          description: Start servers until a majority is back. See docs/recovery.md if servers are permanently lost.

      - alert: ProconsulAgentGone
        expr: up{job="proconsul-agents"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} does not answer.'
          description: Look whether it runs, and at its log.

      - alert: ProconsulServerUnhealthy
        expr: consul_autopilot_healthy == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: A server is down or far behind the leader.
          description: '`proconsul doctor` says which one.'

      - alert: ProconsulNoSpareServer
        expr: consul_autopilot_failure_tolerance == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The next server that fails takes the cluster down.
          description: Bring back what is missing, or add servers.

      - alert: ProconsulLeaderChanges
        expr: sum(increase(consul_raft_state_leader[15m])) > 2
        labels: { severity: warning }
        annotations:
          summary: Servers keep replacing their leader.
          description: Look for pauses of the machines and of the network between servers, and for slow disks.

      - alert: ProconsulStorageQuota
        expr: consul_state_bytes / consul_state_max_bytes >= 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The state of {{ $labels.instance }} takes {{ $value | humanizePercentage }} of its quota.'
          description: Delete data, or give the servers more memory and a higher `limits.state_max_bytes`.

      - alert: ProconsulSlowDisk
        expr: rate(consul_raft_boltdb_storeLogs_sum[5m]) / rate(consul_raft_boltdb_storeLogs_count[5m]) > 50
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} takes {{ $value | printf "%.0f" }} ms for a write.'
          description: Every change waits for it. Give the data directory a disk of its own, local and without moving parts.

      - alert: ProconsulCertificateEnds
        expr: consul_agent_tls_cert_expiry < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: 'A certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}.'
          description: Replace it, and `proconsul reload`; docs/security.md has the commands.

      - alert: ProconsulManyAgentsFail
        expr: max(increase(consul_serf_member_failed[10m])) > 3
        labels: { severity: warning }
        annotations:
          summary: Several agents failed within ten minutes.
          description: Look at what they share, a switch or a host. `proconsul members -status=failed` lists them.

      - alert: ProconsulLateGossip
        expr: consul_memberlist_health_score >= 2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is late with its gossip, and may take others for dead.'
          description: Look whether the machine is busy, and whether UDP gets through to port 8301.

      - alert: ProconsulNoSnapshots
        expr: increase(consul_snapshot_agent_failure[2h]) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot save snapshots.'
          description: Its log says why. Look at the place where they go, and at the keys for it.

      - alert: ProconsulAuditLosesLines
        expr: increase(consul_audit_dropped[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: 'The audit log of {{ $labels.instance }} has lost lines.'
          description: Its disk is full or slow. Make room, or give the log a disk of its own.

  - name: proconsul-gateways
    rules:
      - alert: ProconsulGatewayGone
        expr: up{job="proconsul-gateways"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not answer.'
          description: Look whether it runs, and at its log.

      - alert: ProconsulGatewayWithoutAgents
        expr: proconsul_gateway_pool_nodes{state="usable"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} reaches no agent.'
          description: Look at the network between them, and at the gateway's token and certificates.

      - alert: ProconsulGatewayErrors
        expr: |
          sum by (instance) (rate(proconsul_gateway_requests_total{code="5xx"}[5m]))
            / sum by (instance) (rate(proconsul_gateway_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} answers {{ $value | humanizePercentage }} of requests with an error.'
          description: Its log and `proconsul_gateway_upstream_errors_total` say what failed.
