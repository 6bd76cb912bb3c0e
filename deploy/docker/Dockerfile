# syntax=docker/dockerfile:1
# One image with all binaries, for amd64 and arm64: docker build -f deploy/docker/Dockerfile -t vt/vt:0.8.0 .
# `make release` builds a smaller one without Docker (scripts/release/image.py): keep the two in sync.
# RocksDB and cargo's outputs stay in the builder's cache, so that a rebuild compiles only what changed.
FROM rust:1.95.0-bookworm AS build
WORKDIR /src
COPY . .
# The commit that `--version` prints. The build context has no .git, so pass --build-arg VT_COMMIT="$(git rev-parse --short=8 HEAD)".
ARG VT_COMMIT
RUN --mount=type=cache,target=/cache,id=vt-build \
    --mount=type=cache,target=/usr/local/cargo/registry,id=vt-registry \
    VT_CACHE_DIR=/cache make build \
    && mkdir /out \
    && for name in vtsingle vtctl; do \
         strip --strip-debug -o "/out/$name" "/cache/target/release/$name"; \
       done \
    && scripts/link-servers.sh /out \
    && scripts/release/components.py "$(rustc --print host-tuple)" >/licenses.txt

FROM debian:bookworm-slim
LABEL org.opencontainers.image.title="vt" \
      org.opencontainers.image.licenses="Apache-2.0"
# The default --remoteWrite.queuePath resolves to /vt-remote-write. The working directory stays /, because existing relative paths in flags
# must keep resolving to their volumes.
RUN groupadd --gid 1000 vt && useradd --uid 1000 --gid vt --no-create-home --shell /usr/sbin/nologin vt \
    && install -d -o vt -g vt /storage /vt-remote-write
COPY --from=build /out/ /usr/local/bin/
COPY --from=build /src/LICENSE /licenses.txt /usr/share/doc/vt/
# The default CA certificates for TLS.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
USER 1000:1000
VOLUME /storage
# Not --otlpGRPCListenAddr, which would override a user's setting, and fail if a Collector in the host's network has the port.
ENV VT_otlp_optionalListenAddr=:4318
# Queries then need the token in /storage/query.token.
ENV VT_listenOnAllInterfaces=true
EXPOSE 4317 4318 10428 10471 10481 10491
# vtctl reads the flags of the container's server, and checks only that one.
HEALTHCHECK --interval=10s --timeout=10s --start-period=120s \
  CMD ["vtctl", "get", "/health", "--addr=127.0.0.1:10428,127.0.0.1:10491,127.0.0.1:10481,127.0.0.1:10471"]
# vtsingle is the default command.
CMD ["/usr/local/bin/vtsingle", "--storageDataPath=/storage"]
