# Build: everything needed to compile; run: Node, production dependencies and dist, as an unprivileged user.
ARG BASE_IMAGE=node:26.13.1-bookworm-slim@sha256:0042e17d232a87a2cd485be1da7900fca4d10a4ad11b29e9285da1d2e54798c9

FROM ${BASE_IMAGE} AS build
WORKDIR /src
COPY package.json package-lock.json ./
# Scripts would only bring another Node.
RUN npm ci --ignore-scripts --no-audit --no-fund
COPY . .
# What is published, into the folder `package`.
RUN npm run build && npm prune --omit=dev --no-audit --no-fund && tar -xf "$(npm pack --silent --ignore-scripts)"

FROM ${BASE_IMAGE}
ENV NODE_ENV=production
WORKDIR /opt/proconsul
COPY --from=build /src/node_modules ./node_modules
COPY --from=build /src/package ./
COPY docker/entrypoint docker/healthy docker/init-cluster /usr/local/bin/
RUN chmod 0755 packaging/proconsul.cjs \
  && ln -s /opt/proconsul/packaging/proconsul.cjs /usr/local/bin/proconsul \
  && ln -s proconsul /usr/local/bin/consul \
  && ln -s proconsul /usr/local/bin/proconsul-gateway \
  && mkdir -p /consul/data /consul/config /consul/cluster \
  && for role in server1 server2 server3 client gateway prometheus; do mkdir -p /consul/secrets/$role; done \
  && chown -R 1000:1000 /consul
USER 1000:1000
VOLUME /consul/data
EXPOSE 8300 8301 8301/udp 8302 8302/udp 8500 8600 8600/udp
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["healthy"]
ENTRYPOINT ["entrypoint"]
# Heard inside the container alone: who wants more says so, and should close it first.
CMD ["agent", "-dev"]
