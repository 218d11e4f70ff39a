# Build it with: docker build -f Containerfile -t helix .
# Podman needs --format docker, because other formats have no health check.

FROM docker.io/library/rust:1-bookworm AS build
COPY . /src
# For --version: --build-arg SOURCE_COMMIT=$(git rev-parse --short HEAD)
ARG SOURCE_COMMIT
RUN cargo install --locked --path /src/helix-server --root /out
WORKDIR /out/share/doc/helix-server
RUN cp /src/scripts/package.d/debian/copyright . && /src/scripts/package.d/licences >libraries && gzip libraries

FROM docker.io/library/debian:bookworm-slim
# A new volume gets the owner of its mount point. Compose files for Kafka use the directories after /data.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --user-group --no-create-home helix \
    && install -d -o helix -g helix /data /var/lib/kafka /var/lib/kafka/data /bitnami /bitnami/kafka /bitnami/kafka/data \
        /tmp/kraft-combined-logs /tmp/kafka-logs \
    && install -d -o helix -g helix /id
COPY --from=build /out/bin/helix-server /usr/local/bin/
COPY --from=build /out/share/doc/helix-server/copyright /out/share/doc/helix-server/libraries.gz /usr/share/doc/helix-server/
RUN ln -s helix-server /usr/local/bin/helix

# Defaults, which a configuration file, variables and flags override
ENV HELIX_IMAGE_DATA_DIR=/data HELIX_IMAGE_LISTEN=0.0.0.0:9092 HELIX_IMAGE_HTTP_LISTEN=0.0.0.0:9644
VOLUME /data
# Kafka clients, the schema registry, health and metrics, other nodes
EXPOSE 9092 8081 9644 19092
USER 10001
# The address may use TLS, with a certificate for another name. The first check waits for one interval.
HEALTHCHECK --interval=5s --retries=12 --start-period=30s CMD curl --noproxy '*' -fsk https://127.0.0.1:9644/health/ready || curl --noproxy '*' -fsS http://127.0.0.1:9644/health/ready
ENTRYPOINT ["helix-server"]
