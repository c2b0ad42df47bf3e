# The three-node cluster of docker-compose.yml with TLS, SASL authentication and ACLs. Every user except
# the super user admin needs an ACL for each operation. To start it:
#
#     export ADMIN_PASSWORD=...    # or set it in packaging/.env
#     docker compose -f packaging/docker-compose.secure.yml up
#
# The HOST listener is for clients on this host (localhost:9092, 9093 and 9094), and DOCKER is for other
# containers in this file. Both authenticate clients with SCRAM. The BROKERS and CONTROLLER listeners are
# only for the nodes, which authenticate each other with certificates (mutual TLS).
# Clients need the CA certificate: docker compose -f packaging/docker-compose.secure.yml cp barnabas-1:/secrets/ca.pem .
#
# The web console is at https://localhost:9644, and your browser warns about it unless it trusts that CA. The other two
# nodes serve it on ports 9645 and 9646, also inside their containers, because the session cookie is named after the port.
# The schema registry is at https://localhost:8081, and on ports 8082 and 8083. It accepts the same users and passwords.
#
# Prometheus is at http://localhost:9090, with the alert rules of packaging/monitoring. It has no login, so only this host
# and the nodes can reach it.
x-node: &node
  # The certificates service builds this image.
  image: barnabas:latest
  pull_policy: never
  stop_grace_period: 10s
  restart: unless-stopped
  networks: [default, monitoring]
  depends_on:
    certificates:
      condition: service_completed_successfully

x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@barnabas-1:9093,2@barnabas-2:9093,3@barnabas-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  # DOCKER is first, because the web console reaches the nodes through the first listener that accepts passwords.
  KAFKA_LISTENERS: DOCKER://:19092,HOST://:9092,BROKERS://:19093,CONTROLLER://:9093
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
  BARNABAS_REGISTRY_LISTENERS: https://:8081
  # Applies only if the user has never existed in the cluster. Change the password with kafka-configs.sh.
  BARNABAS_ADD_SCRAM: SCRAM-SHA-512=[name=admin,password=${ADMIN_PASSWORD:?is the password of the first user}]

services:
  # Creates a certificate authority (CA) on the first run, and a new node certificate on every run.
  certificates:
    build: ..
    image: barnabas:latest
    command: certificate /var/lib/barnabas/node.pem localhost barnabas-1 barnabas-2 barnabas-3
    volumes: ["secrets:/var/lib/barnabas"]

  # Creates the user prometheus, which may only describe the cluster. Its random password and the CA certificate get their
  # own volume, because the node certificate belongs to a super user.
  prometheus-user:
    image: barnabas:latest
    pull_policy: never
    depends_on:
      barnabas-1:
        condition: service_healthy
    entrypoint: [bash, -ec]
    command:
      - |
        cd /var/lib/barnabas
        [ -s password ] || head -c 24 /dev/urandom | base64 >password
        install -m 644 /secrets/ca.pem .
        node='--bootstrap barnabas-1:19093 --tls-ca ca.pem --tls-cert /secrets/node.pem --tls-key /secrets/node.pem'
        # A node is healthy before its cluster has formed.
        until barnabas health --ready $$node || ((SECONDS > 120)); do sleep 1; done
        barnabas apply - --yes $$node <<END
        users: [{name: prometheus, password_file: password}]
        acls: [{principal: User:prometheus, resource: cluster, operations: [Describe]}]
        END
    volumes: ["prometheus-secrets:/var/lib/barnabas", "secrets:/secrets:ro"]

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    depends_on:
      prometheus-user:
        condition: service_completed_successfully
    networks: [monitoring]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    volumes:
      - ./monitoring/prometheus.secure.yml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus-secrets:/secrets:ro
      - prometheus-data:/prometheus

  barnabas-1:
    <<: *node
    ports:
      - "127.0.0.1:${BARNABAS_PORT:-9092}:9092"
      - "127.0.0.1:${BARNABAS_CONSOLE_PORT:-9644}:9644"
      - "127.0.0.1:${BARNABAS_SCHEMA_PORT:-8081}:8081"
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${BARNABAS_PORT:-9092},DOCKER://barnabas-1:19092,BROKERS://barnabas-1:19093
      BARNABAS_HTTP_LISTENERS: https://:9644
    volumes: ["data-1:/var/lib/barnabas", "secrets:/secrets:ro"]

  barnabas-2:
    <<: *node
    ports:
      - "127.0.0.1:${BARNABAS_PORT_2:-9093}:9092"
      - "127.0.0.1:${BARNABAS_CONSOLE_PORT_2:-9645}:9645"
      - "127.0.0.1:${BARNABAS_SCHEMA_PORT_2:-8082}:8081"
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${BARNABAS_PORT_2:-9093},DOCKER://barnabas-2:19092,BROKERS://barnabas-2:19093
      BARNABAS_HTTP_LISTENERS: https://:9645
    volumes: ["data-2:/var/lib/barnabas", "secrets:/secrets:ro"]

  barnabas-3:
    <<: *node
    ports:
      - "127.0.0.1:${BARNABAS_PORT_3:-9094}:9092"
      - "127.0.0.1:${BARNABAS_CONSOLE_PORT_3:-9646}:9646"
      - "127.0.0.1:${BARNABAS_SCHEMA_PORT_3:-8083}:8081"
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:${BARNABAS_PORT_3:-9094},DOCKER://barnabas-3:19092,BROKERS://barnabas-3:19093
      BARNABAS_HTTP_LISTENERS: https://:9646
    volumes: ["data-3:/var/lib/barnabas", "secrets:/secrets:ro"]

networks:
  monitoring:

volumes:
  secrets:
  prometheus-secrets:
  prometheus-data:
  data-1:
  data-2:
  data-3:
