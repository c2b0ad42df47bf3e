# A cluster of three Barnabas nodes. Each node stores a replica of every partition, so the cluster
# tolerates the loss of one node.
#
# A broker advertises a separate address for each listener, so clients need two listeners. HOST is for
# clients on this host (localhost:9092, 9093 and 9094). DOCKER is for other containers in this file
# (barnabas-1:19092, barnabas-2:19092, ...) and for traffic between brokers. The CONTROLLER listener
# serves the metadata quorum, and clients do not use it. No listener authenticates, so the ports are
# published only on the loopback address.
#
# The web console is at http://localhost:9644. The other two nodes serve it on ports 9645 and 9646.
# The schema registry is at http://localhost:8081, and on ports 8082 and 8083.
x-node: &node
  # The barnabas-1 service builds this image.
  image: barnabas:latest
  pull_policy: never
  stop_grace_period: 10s
  restart: unless-stopped

x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@barnabas-1:9093,2@barnabas-2:9093,3@barnabas-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: HOST://:9092,DOCKER://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,DOCKER:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: DOCKER
  BARNABAS_REGISTRY_LISTENERS: http://:8081
  # Writes with acks=all are rejected while a partition has fewer than two in-sync replicas.
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

services:
  barnabas-1:
    <<: *node
    build: .
    ports:
      - "127.0.0.1:${BARNABAS_PORT:-9092}:9092"
      - "127.0.0.1:${BARNABAS_CONSOLE_PORT:-9644}:9644"
      - "127.0.0.1:${BARNABAS_SCHEMA_PORT:-8081}:8081"
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${BARNABAS_PORT:-9092},DOCKER://barnabas-1:19092
    volumes: ["data-1:/var/lib/barnabas"]

  barnabas-2:
    <<: *node
    ports:
      - "127.0.0.1:${BARNABAS_PORT_2:-9093}:9092"
      - "127.0.0.1:${BARNABAS_CONSOLE_PORT_2:-9645}:9644"
      - "127.0.0.1:${BARNABAS_SCHEMA_PORT_2:-8082}:8081"
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${BARNABAS_PORT_2:-9093},DOCKER://barnabas-2:19092
    volumes: ["data-2:/var/lib/barnabas"]

  barnabas-3:
    <<: *node
    ports:
      - "127.0.0.1:${BARNABAS_PORT_3:-9094}:9092"
      - "127.0.0.1:${BARNABAS_CONSOLE_PORT_3:-9646}:9644"
      - "127.0.0.1:${BARNABAS_SCHEMA_PORT_3:-8083}:8081"
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${BARNABAS_PORT_3:-9094},DOCKER://barnabas-3:19092
    volumes: ["data-3:/var/lib/barnabas"]

volumes:
  data-1:
  data-2:
  data-3:
