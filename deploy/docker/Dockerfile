# One node, as an image without a shell, for a user who is not root.
#
#   docker build -f deploy/docker/Dockerfile -t ottla .
#
# Stages: `runtime` is all but the program; `prebuilt` puts a program into it that was
# built already (for deploy/release and the tests); the last one builds it.

ARG RUST=rust:1.95-bookworm
# The C library of the builder's Debian, and nothing else.
ARG BASE=gcr.io/distroless/cc-debian12:nonroot

FROM ${BASE} AS runtime
LABEL org.opencontainers.image.title="Ottla" \
      org.opencontainers.image.description="A Kafka-compatible, replicated commit log" \
      org.opencontainers.image.licenses="Apache-2.0"
# A directory within the volume, not the volume itself: a disk's own lost+found is no
# business of the node's, and a disk that is not mounted shows as one that is blank.
ENV OTTLA_DATA_DIR=/var/lib/ottla/data \
    OTTLA_LISTEN=0.0.0.0:7401 \
    OTTLA_HTTP_LISTEN=0.0.0.0:7501
# By number: Kubernetes checks `runAsNonRoot` without a list of users.
USER 65532:65532
EXPOSE 7401 7501 9092
# Hands leaderships over first: shutdown_timeout_ms (8 s), then what is under way. Give a
# container 30 s: docker stop --time 30.
STOPSIGNAL SIGTERM
# Only whether the process serves: who restarts containers for this check (Swarm does) must
# not do so because a leader is missing. Readiness is `node health` without --live.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s --retries=3 \
    CMD ["/usr/bin/ottla", "node", "health", "--live"]
ENTRYPOINT ["/usr/bin/ottla"]
CMD ["node"]

# The context has the programs and licence notices in usr, and an empty var/lib/ottla.
FROM runtime AS prebuilt
COPY usr /usr
COPY --chown=65532:65532 var/lib/ottla /var/lib/ottla
VOLUME /var/lib/ottla

FROM ${RUST} AS builder
WORKDIR /ottla
COPY . .
# Names of functions stay for backtraces; what a debugger wants on top is most of the file.
RUN cargo build --profile dist --locked -p ottla \
    && mkdir -p /image/usr/bin /image/var/lib/ottla \
    && for program in ottla ottla-bench; do \
        strip --strip-debug -o /image/usr/bin/$program target/dist/$program; \
    done

FROM runtime
COPY --from=builder /image/usr/bin /usr/bin
COPY --from=builder --chown=65532:65532 /image/var/lib/ottla /var/lib/ottla
VOLUME /var/lib/ottla
