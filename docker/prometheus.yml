# Scrapes the cluster itself, and every service that is tagged metrics or node-exporter.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [/etc/prometheus/alerts.yml, /etc/prometheus/service-alerts.yml]

scrape_configs:
  - job_name: consul-node-exporter
    # Without it, Prometheus 3 fails the scrape of an exporter that sends no valid Content-Type. Delete it for Prometheus 2.
    fallback_scrape_protocol: PrometheusText0.0.4
    consul_sd_configs: &registry
      - server: gateway:8500
        # With HTTPS, docker/monitoring-token replaces these two values.
        scheme: &gateway-scheme http
        tls_config: &gateway-tls {}
        authorization: { credentials_file: /consul/cluster/discovery.token }
        services: []
    relabel_configs:
      - &tagged
        source_labels: [__meta_consul_tags]
        regex: .*(,metrics,|node-exporter).*
        action: keep
      - { source_labels: [__address__], regex: 'gateway:8500', action: drop }
      - regex: __meta_consul_service_metadata_(.+)
        action: labelmap

  # If the gateway is registered as a service, its metrics need a token. No other registered address may receive it.
  - job_name: walk-through
    scheme: *gateway-scheme
    tls_config: *gateway-tls
    authorization: &monitoring { credentials_file: /consul/cluster/monitoring.token }
    consul_sd_configs: *registry
    relabel_configs:
      - *tagged
      - { source_labels: [__address__], regex: 'gateway:8500', action: keep }
    # Only `up` remains. The gateway's metrics come from its own job, and would otherwise count twice.
    metric_relabel_configs:
      - { source_labels: [__name__], regex: .+, action: drop }

  - job_name: proconsul-agents
    scheme: https
    # The name that the certificates of servers and client agents have in common.
    tls_config: { ca_file: /consul/cluster/consul-agent-ca.pem, server_name: localhost }
    authorization: *monitoring
    metrics_path: /v1/agent/metrics
    params: { format: [prometheus] }
    static_configs:
      - targets: [server1:8501, server2:8501, server3:8501, client1:8501, client2:8501]

  - job_name: proconsul-gateways
    scheme: *gateway-scheme
    tls_config: *gateway-tls
    authorization: *monitoring
    static_configs:
      - targets: [gateway:8500]

  - job_name: proconsul-health
    scheme: *gateway-scheme
    tls_config: *gateway-tls
    metrics_path: /v1/prometheus/health
    authorization: { credentials_file: /consul/cluster/discovery.token }
    static_configs:
      - targets: [gateway:8500]
