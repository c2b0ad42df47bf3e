# Builds Barnabas into a small Debian image. The configuration comes from KAFKA_* environment variables
# and from a server.properties mounted at the same path as for the apache/kafka image.
FROM rust:1.95.0-bookworm AS build
ARG PROFILE=dist
WORKDIR /src
COPY . .
RUN cargo build --locked --profile "$PROFILE" --bin barnabas \
 && install -D "target/$PROFILE/barnabas" /out/barnabas

FROM debian:12.13-slim
# Compose files written for Kafka images mount volumes at these directories. A new volume inherits their owner.
RUN useradd --uid 1000 --home-dir /var/lib/barnabas --create-home --shell /usr/sbin/nologin barnabas \
 && install -d -o barnabas -g barnabas /var/lib/kafka/data /bitnami/kafka /tmp/kraft-combined-logs /tmp/kafka-logs
COPY --from=build /out/barnabas /usr/local/bin/barnabas
# Health checks and topic setup scripts expect Kafka's tools at these paths. Symbolic links keep the image small.
RUN mkdir -p /opt/kafka/bin /opt/bitnami/kafka \
 && ln -s /opt/kafka/bin /opt/bitnami/kafka/bin \
 && for tool in acls broker-api-versions cluster configs console-consumer console-producer consumer-groups get-offsets storage topics; do \
      ln -s /usr/local/bin/barnabas "/opt/kafka/bin/kafka-$tool.sh" \
      && ln -s /usr/local/bin/barnabas "/usr/local/bin/kafka-$tool"; \
    done
ENV PATH="$PATH:/opt/kafka/bin"
ENV BARNABAS_MOUNTED_CONFIG=/mnt/shared/config/server.properties
USER barnabas
VOLUME /var/lib/barnabas
EXPOSE 9092
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s --start-period=5s CMD ["barnabas", "health"]
LABEL org.springframework.boot.service-connection=kafka
ENTRYPOINT ["barnabas"]
CMD ["server"]
