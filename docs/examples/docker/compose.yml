# Replicas of `web` register themselves. nginx balances over them, and Prometheus scrapes them.
name: scaling

services:
  proconsul:
    image: proconsul:local
    build: ../../..
    # A development agent has no ACLs, so its ports are not published.
    command: agent -dev -client=0.0.0.0 -log-level=info
    group_add: ["${DOCKER_GID:?set it to the group of the Docker socket}"]
    volumes:
      - ${DOCKER_SOCKET:-/var/run/docker.sock}:/run/docker/docker.sock
      - ./agent.hcl:/consul/config/agent.hcl:ro

  web:
    image: node:26-slim
    command: node /web.mjs
    volumes: [./web.mjs:/web.mjs:ro]
    expose: ["8080"]
    labels:
      SERVICE_NAME: web
      SERVICE_TAGS: metrics
      SERVICE_CHECK_HTTP: /
      SERVICE_CHECK_INTERVAL: 2s

  nginx:
    image: nginx:1.31
    depends_on: [proconsul]
    volumes: [./nginx.conf:/etc/nginx/nginx.conf:ro]
    ports: ["127.0.0.1:8080:80"]

  prometheus:
    image: prom/prometheus
    volumes: [./prometheus.yml:/etc/prometheus/prometheus.yml:ro]
    ports: ["127.0.0.1:9090:9090"]
