# Prometheus rules for the services in the catalog, from a gateway's /v1/prometheus/health. Critical alerts should page.
# No alert has a `node` label, which changes when a floating service moves, or one for the gateway that was scraped.
groups:
  - name: proconsul-services
    # A failed instance can be removed after a minute, which is Prometheus's default interval.
    interval: 15s
    rules:
      # Without a leader, the catalog cannot record a failure.
      - record: instance:proconsul_health:current
        expr: consul_up == 1 and consul_raft_leader == 1

      # The last known state of a gateway that is cut off counts only if no other gateway has current data.
      - record: service:proconsul_instances:by_status
        expr: |
          max without (instance) (
            (proconsul_service_instances and ignoring (service_name, status) instance:proconsul_health:current)
            or (proconsul_service_instances unless ignoring (instance, service_name, status) instance:proconsul_health:current)
          )

      - record: service:proconsul_instances:healthy
        expr: sum without (status) (service:proconsul_instances:by_status{status=~"passing|warning|unchecked"})

      # Instances in maintenance are neither healthy nor failing. Pending ones fail after ten minutes.
      # In Prometheus 3, a range of 10m would exclude the sample from ten minutes ago.
      - record: service:proconsul_instances:failing
        expr: |
          sum without (status) (
            service:proconsul_instances:by_status{status="critical"}
            or (
              min_over_time(service:proconsul_instances:by_status{status="pending"}[601s])
              and service:proconsul_instances:by_status offset 10m
            )
          )

      # Instances outside maintenance. The last value is kept for an hour after a service has left the catalog.
      - record: service:proconsul_instances:last_active
        expr: |
          sum without (status) (service:proconsul_instances:by_status{status!="maintenance"})
          or (service:proconsul_instances:last_active and count_over_time(service:proconsul_instances:healthy[1h]))

      - record: service:proconsul_instances:down
        expr: service:proconsul_instances:failing > 0 and service:proconsul_instances:healthy == 0

      # After 30 s, an outage outlasts the removal of the failed instances, for up to an hour. A healthy instance or
      # new maintenance ends it. Stopping a process just before its deregistration does not start one.
      - record: service:proconsul_instances:outage
        expr: |
          (service:proconsul_instances:down and service:proconsul_instances:down offset 30s)
          or (
            service:proconsul_instances:outage and count_over_time(service:proconsul_instances:down[1h])
            unless service:proconsul_instances:healthy > 0
            unless ignoring (status) (
              service:proconsul_instances:by_status{status="maintenance"} > 0
              unless service:proconsul_instances:by_status <= service:proconsul_instances:by_status offset 1m
            )
          )

      # A failing service was deregistered on request, and no client looks it up. The last value bridges an election.
      - record: service:proconsul_instances:retired
        expr: |
          (
            min without (instance) (proconsul_service_retired)
            or (service:proconsul_instances:retired and max without (instance) (count_over_time(proconsul_service_retired[5m])))
          )
          unless service:proconsul_instances:healthy

      - alert: ServiceDown
        expr: service:proconsul_instances:down or (service:proconsul_instances:outage unless service:proconsul_instances:retired == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.service_name }} has no healthy instance.'
          description: The service's page in the web UI shows the failing checks and the changes that preceded them. The timeline shows instances that were removed.

      - alert: ServiceDegraded
        expr: |
          service:proconsul_instances:failing > service:proconsul_instances:healthy
          and service:proconsul_instances:healthy > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Fewer than half of the instances of {{ $labels.service_name }} are healthy.'
          description: The remaining instances may be overloaded. The service's page in the web UI shows the failing checks.

      # Counts the changes of each check, so that a rolling restart of many instances is not taken for flapping.
      - alert: ServiceFlapping
        expr: |
          max without (instance, node, service_id, check, status) (
            changes(consul_health_service_status{status="critical"}[15m]) >= 6
            unless ignoring (instance, check)
              count_over_time(consul_health_service_status{status="critical", check=~"_service_maintenance:.*"}[15m])
            unless ignoring (instance, check, service_id, service_name)
              count_over_time(consul_health_node_status{status="critical", check="_node_maintenance"}[15m])
          )
        labels: { severity: warning }
        annotations:
          summary: 'A check of {{ $labels.service_name }} changed {{ $value }} times in 15 minutes.'
          description: Look for restarts and for check timeouts. `FailuresBeforeCritical` makes a check tolerate single failures.

      - alert: ServiceVanished
        expr: |
          (service:proconsul_instances:last_active > 0 unless service:proconsul_instances:healthy unless service:proconsul_instances:retired == 1)
          and ignoring (service_name) max without (instance) (instance:proconsul_health:current)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.service_name }} is no longer in the catalog.'
          description: The timeline in the web UI shows who deregistered it. To retire a healthy service silently, put it in maintenance first.

      - alert: ServiceHealthUnknown
        expr: |
          max without (instance) (up{job="proconsul-health"})
          unless max without (instance) (instance:proconsul_health:current)
          or (absent(up{job="proconsul-health"}) unless on () instance:proconsul_health:current)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No gateway reports the current health of services, so their alerts cannot fire.
          description: Check the scrape error on the targets page of Prometheus, then run `proconsul doctor`.
