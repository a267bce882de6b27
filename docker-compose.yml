# Three servers, two client agents and a gateway. `docker compose up`, then use http://localhost:8500 and DNS on 8600.
# ACLs deny by default. To get the management token:
#   docker compose exec server1 cat /consul/cluster/management.token
# .env.example lists the variables, and docs/start/compose.md begins a guide that covers HTTPS, other machines and backups.
# Profiles: `--profile prometheus` adds Prometheus on 9090, `--profile redis` a Redis for the gateway's shared state.
# `docker compose --profile '*' down` removes the containers of all profiles.

x-program: &program
  # Only init builds the image: concurrent exports of one name can fail.
  image: proconsul:local
  pull_policy: never
  networks: [pool]
  # Docker Desktop defines this name, but Docker on Linux does not.
  extra_hosts: &host ["host.docker.internal:${PROCONSUL_HOST:-host-gateway}"]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-agent: &agent
  <<: *program
  # Status 0 means that the agent has left the cluster. A restart would make it rejoin.
  restart: on-failure
  stop_grace_period: 20s
  depends_on:
    init: { condition: service_completed_successfully }
  healthcheck:
    test: ["CMD", "healthy"]
    interval: 5s
    timeout: 5s
    retries: 12
    start_period: 10s

x-acls: &acls "-hcl=acl { enabled = ${PROCONSUL_ACLS:-true} }"
# The files of a new cluster enable hourly backups. For an older cluster, add `enabled = true`.
x-backups: &backups '-hcl=snapshot_agent { default_storage { path = "/consul/backups" } }'
# Like the servers, a stopped client stays a member and exits with status 1, so that Docker starts it with its daemon.
x-stay: &stay "-hcl=leave_on_terminate = false"

services:
  # The only container that mounts the CA key. It gives every other container just the files that it needs.
  init:
    <<: *program
    build: .
    # An image built from an earlier checkout does not match this file.
    pull_policy: build
    command: ["init-cluster"]
    working_dir: /consul
    environment:
      PROCONSUL_ACLS: ${PROCONSUL_ACLS:-true}
      PROCONSUL_BIND: ${PROCONSUL_BIND:-127.0.0.1}
      PROCONSUL_HTTPS_NAMES: ${PROCONSUL_HTTPS_NAMES:-}
    volumes:
      - cluster:/consul/cluster
      - server1-secrets:/consul/secrets/server1
      - server2-secrets:/consul/secrets/server2
      - server3-secrets:/consul/secrets/server3
      - client-secrets:/consul/secrets/client
      - gateway-secrets:/consul/secrets/gateway
      - prometheus-secrets:/consul/secrets/prometheus
      # A new volume takes the owner of this directory in the image.
      - prometheus-data:/consul/prometheus
    tmpfs: [/consul/data]

  server1:
    <<: *agent
    hostname: server1
    command: ["agent", *acls, *backups]
    environment: &server1
      CONSUL_CONFIG_DIR: /consul/cluster/server1
      # For commands: `docker compose exec server1 proconsul doctor`.
      CONSUL_HTTP_TOKEN_FILE: /consul/cluster/management.token
      CONSUL_CACERT: /consul/cluster/consul-agent-ca.pem
      CONSUL_TLS_SERVER_NAME: server.dc1.consul
    volumes: ["server1-secrets:/consul/cluster:ro", "server1-data:/consul/data", "backups:/consul/backups"]

  server2:
    <<: *agent
    hostname: server2
    command: ["agent", *acls, *backups]
    environment: { <<: *server1, CONSUL_CONFIG_DIR: /consul/cluster/server2 }
    volumes: ["server2-secrets:/consul/cluster:ro", "server2-data:/consul/data", "backups:/consul/backups"]

  server3:
    <<: *agent
    hostname: server3
    command: ["agent", *acls, *backups]
    environment: { <<: *server1, CONSUL_CONFIG_DIR: /consul/cluster/server3 }
    volumes: ["server3-secrets:/consul/cluster:ro", "server3-data:/consul/data", "backups:/consul/backups"]

  client1:
    <<: *agent
    hostname: client1
    command: ["agent", *acls, *stay, "-node=client1", '-hcl=addresses { dns = "0.0.0.0" }']
    environment: &client { CONSUL_CONFIG_DIR: /consul/cluster/client }
    volumes: ["client-secrets:/consul/cluster:ro", "client1-data:/consul/data"]

  client2:
    <<: *agent
    hostname: client2
    command: ["agent", *acls, *stay, "-node=client2"]
    environment: *client
    volumes: ["client-secrets:/consul/cluster:ro", "client2-data:/consul/data"]

  gateway:
    <<: *agent
    hostname: gateway
    restart: unless-stopped
    depends_on:
      init: { condition: service_completed_successfully }
      # An existing client1 container may hold port 8600 until it is recreated.
      client1: { condition: service_started }
    command: ["proconsul-gateway", "-config-file", "/consul/cluster/gateway/gateway.env"]
    environment:
      # Recreates the container when these two change, because init then rewrites its files.
      PROCONSUL_ACLS: ${PROCONSUL_ACLS:-true}
      PROCONSUL_HTTPS_NAMES: ${PROCONSUL_HTTPS_NAMES:-}
      GATEWAY_LISTEN: 0.0.0.0:8500
      GATEWAY_DNS_LISTEN: 0.0.0.0:8600
      GATEWAY_DNS_TOKEN: ${GATEWAY_DNS_TOKEN:-}
      # One process, because the containers share this machine's cores.
      GATEWAY_PROCESSES: ${GATEWAY_PROCESSES:-1}
      REDIS_URL: ${REDIS_URL:-}
      # init writes the recommended settings to gateway.env, but an older cluster's file lacks these.
      GATEWAY_STALE_IF_ERROR: 2h
      GATEWAY_ACL_CACHE_TTL: 2h
      GATEWAY_STATE_DIR: /consul/data
    volumes: ["gateway-secrets:/consul/cluster:ro", "gateway-data:/consul/data"]
    ports:
      - "${PROCONSUL_BIND:-127.0.0.1}:8500:8500"
      - "${PROCONSUL_BIND:-127.0.0.1}:8600:8600/udp"
      - "${PROCONSUL_BIND:-127.0.0.1}:8600:8600/tcp"
    healthcheck:
      test: ["CMD", "healthy", "/ready"]
      interval: 5s
      timeout: 5s
      retries: 12
      start_period: 10s

  monitoring-token:
    <<: *program
    profiles: [prometheus]
    command: ["monitoring-token"]
    environment:
      <<: *server1
      PROCONSUL_ACLS: ${PROCONSUL_ACLS:-true}
      PROCONSUL_HTTPS_NAMES: ${PROCONSUL_HTTPS_NAMES:-}
    volumes:
      - server1-secrets:/consul/cluster:ro
      - prometheus-secrets:/consul/secrets/prometheus
      # With SELinux, `z` lets containers read these files.
      - ./docker/prometheus.yml:/etc/prometheus/prometheus.yml:ro,z
      - ./monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro,z
      - ./monitoring/service-alerts.yml:/etc/prometheus/service-alerts.yml:ro,z
    tmpfs: [/consul/data]
    # Podman cannot start Prometheus if this container, which has exited by then, depends on a running one.
    depends_on:
      init: { condition: service_completed_successfully }

  prometheus:
    image: prom/prometheus:v3.16.0@sha256:e04987641b57704f408e31f6373ba4138ecf27cb4a165d24aabb6c38fddd0f06
    profiles: [prometheus]
    restart: unless-stopped
    networks: [pool]
    extra_hosts: *host
    # The owner of the token file.
    user: "1000:1000"
    command:
      # monitoring-token links this directory to /etc/prometheus, or with HTTPS to an adapted copy.
      - --config.file=/consul/cluster/config/prometheus.yml
      - --storage.tsdb.path=/data
    environment:
      # Recreates the container when the names in that copy change.
      PROCONSUL_HTTPS_NAMES: ${PROCONSUL_HTTPS_NAMES:-}
    volumes:
      - ./docker/prometheus.yml:/etc/prometheus/prometheus.yml:ro,z
      - ./monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro,z
      - ./monitoring/service-alerts.yml:/etc/prometheus/service-alerts.yml:ro,z
      - prometheus-secrets:/consul/cluster:ro
      - prometheus-data:/data
    ports:
      # Prometheus has no authentication, so PROCONSUL_BIND does not apply.
      - "127.0.0.1:9090:9090"
    healthcheck:
      # Prometheus's distroless image has no wget.
      test: ["CMD", "promtool", "check", "ready"]
      interval: 10s
      timeout: 5s
      # Prometheus is not ready while it replays its write-ahead log.
      start_period: 10m
    depends_on:
      gateway: { condition: service_started }
      monitoring-token: { condition: service_completed_successfully }

  redis:
    image: redis:7-alpine@sha256:4783bb5c3ecd5a93ce0a779ed2c44d5472043bb2cb7251f5390700748c62e62b
    profiles: [redis]
    restart: unless-stopped
    networks: [pool]

networks:
  pool: {}

volumes:
  cluster: {}
  server1-secrets: {}
  server2-secrets: {}
  server3-secrets: {}
  client-secrets: {}
  gateway-secrets: {}
  prometheus-secrets: {}
  server1-data: {}
  server2-data: {}
  server3-data: {}
  backups: {}
  client1-data: {}
  client2-data: {}
  gateway-data: {}
  prometheus-data: {}
