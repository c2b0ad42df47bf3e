# The three nodes of docker-compose.yml, where everything is encrypted, nobody gets in without a password,
# and nobody but admin may do what no ACL allows:
#
#     ADMIN_PASSWORD=... docker compose -f docker-compose.secure.yml up
#
# HOST is for programs on this host (localhost:9092, 9093 and 9094), DOCKER for containers of this file. There
# people log in by SCRAM. On BROKERS and CONTROLLER are only nodes, who know each other by their certificate.
# Clients need ca.pem: docker compose -f docker-compose.secure.yml cp barnabas-1:/secrets/ca.pem .
x-node: &node
  # Built once, for the certificates.
  image: barnabas:latest
  pull_policy: never
  stop_grace_period: 10s
  restart: unless-stopped
  depends_on:
    certificates:
      condition: service_completed_successfully

x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@barnabas-1:9093,2@barnabas-2:9093,3@barnabas-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: HOST://:9092,DOCKER://:19092,BROKERS://:19093,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:SASL_SSL,DOCKER:SASL_SSL,BROKERS:SSL,CONTROLLER:SSL
  KAFKA_INTER_BROKER_LISTENER_NAME: BROKERS
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_SSL_KEYSTORE_LOCATION: /secrets/node.pem
  KAFKA_SSL_TRUSTSTORE_LOCATION: /secrets/ca.pem
  KAFKA_LISTENER_NAME_BROKERS_SSL_CLIENT_AUTH: required
  KAFKA_LISTENER_NAME_CONTROLLER_SSL_CLIENT_AUTH: required
  KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-512
  KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  KAFKA_SUPER_USERS: User:admin;User:CN=node
  # For a user that the cluster has never had; later kafka-configs.sh changes the password.
  BARNABAS_ADD_SCRAM: SCRAM-SHA-512=[name=admin,password=${ADMIN_PASSWORD:?is the password of the first user}]

services:
  # Makes an authority at the first start, and new certificates at each.
  certificates:
    build: .
    image: barnabas:latest
    command: certificate /var/lib/barnabas/node.pem localhost barnabas-1 barnabas-2 barnabas-3
    volumes: ["secrets:/var/lib/barnabas"]

  barnabas-1:
    <<: *node
    ports: ["${BARNABAS_PORT:-9092}:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${BARNABAS_PORT:-9092},DOCKER://barnabas-1:19092,BROKERS://barnabas-1:19093
    volumes: ["data-1:/var/lib/barnabas", "secrets:/secrets:ro"]

  barnabas-2:
    <<: *node
    ports: ["${BARNABAS_PORT_2:-9093}:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${BARNABAS_PORT_2:-9093},DOCKER://barnabas-2:19092,BROKERS://barnabas-2:19093
    volumes: ["data-2:/var/lib/barnabas", "secrets:/secrets:ro"]

  barnabas-3:
    <<: *node
    ports: ["${BARNABAS_PORT_3:-9094}:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${BARNABAS_PORT_3:-9094},DOCKER://barnabas-3:19092,BROKERS://barnabas-3:19093
    volumes: ["data-3:/var/lib/barnabas", "secrets:/secrets:ro"]

volumes:
  secrets:
  data-1:
  data-2:
  data-3:
