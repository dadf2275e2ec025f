# Build from the root of the repository: docker build -f packaging/docker/Dockerfile -t quiver:0.3.0 .
FROM rust:1.100.1-bookworm AS build
WORKDIR /quiver
COPY Cargo.toml Cargo.lock ./
COPY benches benches
COPY demo demo
COPY src src
# Cargo reads every member of the workspace, but builds only the server.
COPY tests/clients/rust tests/clients/rust
COPY tests/s3-server tests/s3-server
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/quiver/target \
    cargo build --locked --release --bin quiver \
    && strip --strip-debug -o /usr/local/bin/quiver target/release/quiver

FROM debian:bookworm-slim
# Buckets need the certificates, the health check needs curl, and the Compose file needs openssl.
# Debian removes old versions from its archive, so they are not pinned.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates curl openssl \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --system --gid 999 quiver \
    && useradd --system --uid 999 --gid 999 --home-dir /data quiver \
    && install -d -o 999 -g 999 /data /certificates
COPY --from=build /usr/local/bin/quiver /usr/local/bin/quiver
USER 999:999
# On these addresses the server does not start without QUIVER_PASSWORD.
ENV QUIVER_DATA_DIR=/data/quiver QUIVER_LISTEN=0.0.0.0:5433 QUIVER_HTTP=0.0.0.0:8433
VOLUME /data
EXPOSE 5433 7433 8433
HEALTHCHECK --interval=5s --start-period=5m CMD ["curl", "--fail", "--silent", "http://127.0.0.1:8433/readyz"]
ENTRYPOINT ["quiver"]
CMD ["start"]
