global:
  scrape_interval: 5s

scrape_configs:
  - job_name: containers
    consul_sd_configs:
      - server: proconsul:8500
        tags: [metrics]
        refresh_interval: 5s
