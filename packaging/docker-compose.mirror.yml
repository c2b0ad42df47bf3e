# Adds a Kafka broker to the cluster of docker-compose.yml, so that you can rehearse a migration. To start both:
#
#     docker compose -f docker-compose.yml -f packaging/docker-compose.mirror.yml up
#
# To mirror your own cluster instead, set MIRROR_CONFIG_DIR to a directory with its client properties.
# See docs/start/migration.md.
x-mirror: &mirror
  volumes: ["${MIRROR_CONFIG_DIR:-./docs/examples/mirrors}:/etc/barnabas/mirrors:ro"]

services:
  barnabas-1: *mirror
  barnabas-2: *mirror
  barnabas-3: *mirror

  kafka:
    image: ${SOURCE_IMAGE:-apache/kafka:3.9.1}
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
