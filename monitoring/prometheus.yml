# Scrapes a cluster created by `proconsul init`. docs/operate/operations.md explains how to create monitoring.token.
global:
  scrape_interval: 15s

rule_files: [alerts.yml, service-alerts.yml]

scrape_configs:
  - job_name: proconsul-agents
    scheme: https
    tls_config: { ca_file: /etc/proconsul/consul-agent-ca.pem }
    bearer_token_file: /etc/proconsul/monitoring.token
    metrics_path: /v1/agent/metrics
    params: { format: [prometheus] }
    static_configs:
      - targets: ['10.0.0.1:8501', '10.0.0.2:8501', '10.0.0.3:8501']

  - job_name: proconsul-gateways
    bearer_token_file: /etc/proconsul/monitoring.token
    static_configs:
      - targets: ['127.0.0.1:8500']

  - job_name: proconsul-health
    bearer_token_file: /etc/proconsul/discovery.token
    metrics_path: /v1/prometheus/health
    static_configs:
      - targets: ['127.0.0.1:8500']
