# The image contains only Node, curl, production dependencies and the package, and runs as an unprivileged user.
ARG BASE_IMAGE=node:26.13.1-bookworm-slim@sha256:0042e17d232a87a2cd485be1da7900fca4d10a4ad11b29e9285da1d2e54798c9

FROM ${BASE_IMAGE} AS dependencies
WORKDIR /src
COPY package.json package-lock.json ./
# Install scripts would download a second copy of Node.
RUN npm ci --ignore-scripts --no-audit --no-fund

# A stage of its own, so that a change of the sources does not repeat it.
FROM dependencies AS production-dependencies
RUN npm prune --omit=dev --ignore-scripts --no-audit --no-fund

FROM dependencies AS locked-node
COPY docker/locked-node ./
RUN sh locked-node /locked

FROM ${BASE_IMAGE} AS runtime
# Health checks need curl. A base image without apt must bring its own.
RUN if ! command -v curl && command -v apt-get; then \
  apt-get update && apt-get install -y --no-install-recommends ca-certificates curl && rm -rf /var/lib/apt/lists/*; fi
COPY --from=locked-node /locked/ /usr/local/bin/
ENV NODE_ENV=production
WORKDIR /opt/proconsul
COPY --from=production-dependencies /src/node_modules ./node_modules

FROM dependencies AS build
# .dockerignore lists the files.
COPY . .
# The date that `proconsul version` prints.
ARG SOURCE_DATE_EPOCH
# Extracts the published files into `package`.
RUN npm run build && tar -xf "$(npm pack --silent --ignore-scripts)"
# COPY keeps the checkout's modes, which depend on its umask.
RUN mkdir bin && cd docker \
  && install -m 0755 create-token entrypoint gateway-certificate.ts healthy init-cluster monitoring-token ../bin \
  && cp kubernetes-secret.ts ../package \
  && chmod -R u=rwX,go=rX ../bin ../package

FROM runtime
COPY --from=build /src/package ./
COPY --from=build /src/bin/ /usr/local/bin/
RUN chmod 0755 packaging/proconsul.cjs \
  && ln -s /opt/proconsul/packaging/proconsul.cjs /usr/local/bin/proconsul \
  && ln -s proconsul /usr/local/bin/consul \
  && ln -s proconsul /usr/local/bin/proconsul-gateway \
  && mkdir -p /consul/data /consul/backups /consul/config /consul/cluster /consul/prometheus \
  && for role in server1 server2 server3 client gateway prometheus; do mkdir -p /consul/secrets/$role; done \
  && chown -R 1000:1000 /consul
# The Release workflow adds the version, the revision, the source and the date.
LABEL org.opencontainers.image.title="Proconsul" \
  org.opencontainers.image.description="A Consul-compatible service registry: agent, gateway and CLI" \
  org.opencontainers.image.licenses="Apache-2.0"
USER 1000:1000
VOLUME /consul/data
EXPOSE 8300 8301 8301/udp 8302 8302/udp 8500 8600 8600/udp
# The agent records its address here for `healthy`. Unlike /tmp, it is writable in a read-only container.
ENV PROCONSUL_HEALTH_DIR=/dev/shm
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["healthy"]
ENTRYPOINT ["entrypoint"]
# Listens only on the container's loopback interface. Enable ACLs and TLS before exposing it with -client.
CMD ["agent", "-dev"]
