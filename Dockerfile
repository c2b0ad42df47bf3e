# Builds Barnabas into a small Debian image that can replace the Apache, Confluent and Bitnami Kafka images.
# See docs/operate/containers.md. packaging/container/build builds the same image from an existing binary.
ARG BASE=debian:12-slim

FROM rust:1.100.1-bookworm AS build
ARG PROFILE=dist
WORKDIR /src
COPY . .
RUN cargo build --locked --profile "$PROFILE" --no-default-features --bin barnabas \
 && install -D "target/$PROFILE/barnabas" /out/barnabas

# Preparing these files on the build machine's architecture leaves nothing to run in the last stage, so an image for
# another architecture needs no emulator.
FROM --platform=${BUILDPLATFORM:-linux} debian:12-slim AS files
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates
ARG TARGETARCH
COPY packaging/container/add-programs /add-programs
RUN /add-programs /programs $TARGETARCH
COPY packaging/container/root /out
COPY packaging/container/prepare /prepare
RUN /prepare /out

FROM $BASE
COPY --from=files /programs /
COPY --from=files /out /
ENV PATH="$PATH:/opt/kafka/bin" BARNABAS_MOUNTED_CONFIG=/mnt/shared/config/server.properties
# Kubernetes can enforce runAsNonRoot only for a numeric user.
USER 1000:1000
VOLUME /var/lib/barnabas
EXPOSE 9092
STOPSIGNAL SIGTERM
# Once the node is healthy, the script waits 30 seconds before each check. The timeout includes that time.
# The retries cover the startup, because recent engines check only every 5 seconds during a --start-period.
HEALTHCHECK --interval=1s --timeout=40s --retries=60 CMD ["/usr/local/bin/healthcheck"]
LABEL org.opencontainers.image.title=Barnabas \
      org.opencontainers.image.description="A Kafka-compatible message broker" \
      org.springframework.boot.service-connection=kafka
ENTRYPOINT ["/usr/local/bin/entrypoint"]
CMD ["server"]
COPY *LICENSE* /usr/share/doc/barnabas/
COPY --from=build /out/barnabas /usr/local/bin/barnabas
