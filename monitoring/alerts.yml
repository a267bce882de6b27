# Prometheus alerting rules for the jobs in prometheus.yml. Critical alerts should page.
# Alerts about one machine wait five minutes, which allows for a reboot.
groups:
  - name: proconsul-agents
    rules:
      # Only a leader reports the metric. With several clusters, give their servers the target label `proconsul_cluster`.
      - alert: ProconsulNoLeader
        expr: |
          (
            count by (proconsul_cluster) (up{job="proconsul-agents",proconsul_cluster!=""})
            unless on (proconsul_cluster) consul_autopilot_healthy{job="proconsul-agents"}
          )
          or on () absent(consul_autopilot_healthy)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The cluster {{ with $labels.proconsul_cluster }}{{ . }} {{ end }}has no leader and cannot accept writes.'
          description: Run `proconsul doctor`, which names the servers to start. See docs/operate/recovery.md if servers are permanently lost.

      - alert: ProconsulAgentGone
        expr: up{job="proconsul-agents"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is unreachable.'
          description: Check that the process is running, and inspect its log.

      - alert: ProconsulServerUnhealthy
        expr: consul_autopilot_healthy == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A server is down or far behind the leader.
          description: Run `proconsul doctor` to identify the server.

      - alert: ProconsulNoSpareServer
        expr: consul_autopilot_failure_tolerance == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The cluster cannot tolerate another server failure.
          description: Restore the failed servers, or add servers.

      - alert: ProconsulReplicasDiffer
        expr: max(consul_raft_replica_undecided) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The servers have different states, and no majority agrees.
          description: Start any servers that are down, or choose the state to keep; see docs/operate/recovery.md.

      - alert: ProconsulReplicaDiverged
        expr: increase(consul_raft_replica_mismatches[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: 'The state of {{ $labels.instance }} differed from that of the other servers.'
          description: The server repairs itself. Check its memory and disk; see docs/operate/recovery.md.

      - alert: ProconsulTwoClusters
        expr: max by (own_cluster, other_cluster) (consul_server_foreign_servers) > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: 'Servers of the clusters {{ $labels.own_cluster }} and {{ $labels.other_cluster }} refuse each other.'
          description: Both keep their data, and both may accept writes. Run proconsul doctor; see docs/operate/cluster-identity.md.

      # Three unplanned changes; `increase` makes slightly more than 2 of two. Servers before 0.7.0 count planned ones too.
      - alert: ProconsulLeaderChanges
        expr: sum(increase(consul_raft_failovers[15m]) or increase(consul_raft_state_leader[15m])) > 2.5
        labels: { severity: warning }
        annotations:
          summary: Leadership is changing frequently.
          description: Check the servers for CPU stalls, network interruptions and slow disks.

      - alert: ProconsulStorageQuota
        expr: consul_state_bytes / consul_state_max_bytes >= 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The state of {{ $labels.instance }} takes {{ $value | humanizePercentage }} of its quota.'
          description: Delete data, or give the servers more memory and a higher `limits.state_max_bytes`.

      # Closing idle connections holds a process at 87.5 % or more.
      - alert: ProconsulDescriptorsLow
        expr: |
          max by (instance) (
            process_open_fds{job="proconsul-agents"} / process_max_fds
            or proconsul_gateway_open_fds / proconsul_gateway_max_fds
          ) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.'
          description: Raise its limit on open files, or find the clients that hold connections. See docs/operate/request-under-load.md.

      - alert: ProconsulCallerOverload
        expr: sum by (instance) (rate(consul_callers_delayed[2m]) or rate(proconsul_gateway_callers_delayed_total[2m])) > 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A caller sends {{ $labels.instance }} more requests than the cluster can serve.'
          description: Find it with `proconsul doctor -load`. See docs/operate/overload.md.

      - alert: ProconsulDiskFull
        expr: consul_raft_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is full, so the server cannot acknowledge writes.'
          description: Free disk space. The server then catches up without a restart.

      - alert: ProconsulDiskStalled
        expr: consul_raft_disk_stalled == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'Writes to the disk of {{ $labels.instance }} do not complete.'
          description: Check the device and the kernel log. If the disk has failed, replace the server; see docs/operate/recovery.md.

      - alert: ProconsulSlowDisk
        expr: rate(consul_raft_boltdb_storeLogs_sum[5m]) / rate(consul_raft_boltdb_storeLogs_count[5m]) > 50
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Raft log writes on {{ $labels.instance }} take {{ $value | printf "%.0f" }} ms on average.'
          description: If the disk is busy, put the data directory on a dedicated local SSD. If it is idle, the server lacks CPU time.

      - alert: ProconsulCertificateEnds
        expr: consul_agent_tls_cert_expiry < 14 * 86400 or proconsul_gateway_tls_cert_expiry < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: 'A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.'
          description: Run `proconsul tls renew`. See docs/operate/rotation.md.

      - alert: ProconsulConnectRootEnded
        expr: consul_mesh_active_root_ca_expiry < 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The Connect root has expired, and {{ $labels.instance }} has not replaced it.
          description: Services and auto_encrypt agents get no certificates. Check the servers' clocks and the leader's log.

      # Agents before 0.7.0 also count those that have come back.
      - alert: ProconsulManyAgentsFail
        expr: |
          max(
            (consul_members_failed - min_over_time(consul_members_failed[10m]))
            or (increase(consul_serf_member_failed[10m]) unless min_over_time(consul_members_failed[10m]))
          ) > 3
        labels: { severity: warning }
        annotations:
          summary: Several agents failed within ten minutes, and are down together.
          description: Check for a common cause, such as a switch or a host. `proconsul members -status=failed` lists them.

      - alert: ProconsulLateGossip
        expr: consul_memberlist_health_score >= 2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has degraded gossip health and may wrongly mark other agents as failed.'
          description: Check the CPU load and UDP connectivity on port 8301.

      - alert: ProconsulNoSnapshots
        expr: increase(consul_snapshot_agent_failure[2h]) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot save snapshots.'
          description: Check the server log, the snapshot destination and its credentials.

      - alert: ProconsulNoBackup
        expr: max(consul_snapshot_agent_age) < 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: No server knows of a backup that loads.
          description: Enable scheduled snapshots, or check the leader's log. Remove this rule if you take backups in another way. See docs/operate/backups.md.

      - alert: ProconsulBackupOld
        expr: min(consul_snapshot_agent_age >= 0) > 2 * max(consul_snapshot_agent_interval) + 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The newest backup that loaded is {{ $value | humanizeDuration }} old.'
          description: Check the leader's log, its `snapshot_agent` settings and the free space of the destination.

      - alert: ProconsulKubernetesSyncStopped
        expr: max(consul_kubernetes_unconfirmed) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'No syncer confirms the health of {{ $value }} instances from Kubernetes.'
          description: After ten minutes their checks become warning, which removes them from ?passing reads. Start the syncer, or read its log; see docs/guides/kubernetes-sync.md.

      # Scrape the `-listen` address of each `proconsul apply -every` in a job of this name.
      - alert: ProconsulApplyFailing
        expr: proconsul_apply_ready == 0 or up{job="proconsul-apply"} == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} no longer keeps the registry equal to its inventory.'
          description: The registered entries stay as they are. Start `proconsul apply`, or read the reason in its log; see docs/guides/apply.md.

      - alert: ProconsulApplySkipsRows
        expr: proconsul_apply_skipped_rows > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} leaves out {{ $value }} rows of its inventory.'
          description: Their instances stay as they are, and pruning may be suspended. Correct the rows that its log names; see docs/guides/apply.md.

      - alert: ProconsulDatacenterFailed
        expr: max by (remote) (consul_wan_alive_servers) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'No server of the datacenter {{ $labels.remote }} is reachable.'
          description: Check its servers and the WAN link. If it is gone for good, remove its servers with `proconsul force-leave -wan -prune`.

      - alert: ProconsulAclReplicationStalled
        expr: consul_leader_replication_acl_policies_status == 0 or consul_leader_replication_acl_roles_status == 0 or consul_leader_replication_acl_tokens_status == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} does not receive ACL changes from the primary datacenter.'
          description: Revoked permissions stay in effect there. `proconsul doctor` gives the reason.

      - alert: ProconsulAuditLosesLines
        expr: increase(consul_audit_dropped[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: 'The audit log of {{ $labels.instance }} has dropped entries.'
          description: The disk is full or slow. Free up space, or move the log to a dedicated disk.

      - alert: ProconsulUnhandledRejections
        expr: sum by (instance) (increase(consul_runtime_unhandled_rejections[1h]) or increase(proconsul_gateway_unhandled_rejections_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has hit a bug, and keeps running.'
          description: Report the stack trace that its log has under `unhandled promise rejection`. Restart the process if it misbehaves.

      - alert: ProconsulAgentDisagrees
        expr: max by (node) (consul_floating_broken_link{kind="checks-disagree"}) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} health checks fail on {{ $labels.node }} and pass on other agents.'
          description: Its floating services have moved. Check its routes, firewall and DNS. `proconsul doctor` names a check.

      - alert: ProconsulAgentIsolated
        expr: max by (node) (consul_floating_broken_link{kind="leader-unreachable"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} is alive but cannot reach the leader.'
          description: Its checks are out of date in the catalog. Check its route to the servers' RPC port.

  - name: proconsul-gateways
    rules:
      - alert: ProconsulGatewayGone
        expr: up{job="proconsul-gateways"} == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is unreachable.'
          description: Check that the process is running, and inspect its log.

      # A target that service discovery does not list, such as a pending pod, has no `up` series.
      - alert: ProconsulNoGateway
        expr: |
          max by (job) (up{job="proconsul-gateways"}) == 0
          or (absent(up{job="proconsul-gateways"}) unless on () proconsul_gateway_pool_nodes)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus reaches no gateway.
          description: Check that the gateways are running and discovered. Remove this rule if the cluster has none.

      - alert: ProconsulGatewayWithoutAgents
        expr: proconsul_gateway_pool_nodes{state="usable"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot reach any agent.'
          description: Check network connectivity and the gateway's token and certificates.

      - alert: ProconsulGatewayWithoutServers
        expr: proconsul_gateway_outage == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is running, but no server responds to it.'
          description: Restart the servers or repair the network. Stored DNS answers expire; see docs/gateway/outages.md.

      - alert: ProconsulGatewaySeesAnotherCluster
        expr: proconsul_gateway_foreign_agents > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} ignores agents of another cluster.'
          description: Its log names them. Correct GATEWAY_NODES; see docs/operate/cluster-identity.md.

      - alert: ProconsulGatewayCannotReachAgent
        expr: proconsul_gateway_unreachable_agent > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot reach {{ $labels.node }}, which is alive.'
          description: Heartbeats of floating services take a detour. Check the route to the agent's HTTP port.

      - alert: ProconsulGatewayErrors
        expr: |
          sum by (instance) (rate(proconsul_gateway_requests_total{code="5xx"}[5m]))
            / sum by (instance) (rate(proconsul_gateway_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} returns 5xx for {{ $value | humanizePercentage }} of requests.'
          description: Check the gateway log and `proconsul_gateway_upstream_errors_total`.
