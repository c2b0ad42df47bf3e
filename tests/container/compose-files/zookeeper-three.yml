# Three brokers that find each other through ZooKeeper. Barnabas must reject this file.
x-environment: &environment
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3

services:
  kafka-1:
    image: barnabas-compose-test
    environment: { <<: *environment, KAFKA_BROKER_ID: 1, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-1:9092" }
  kafka-2:
    image: barnabas-compose-test
    environment: { <<: *environment, KAFKA_BROKER_ID: 2, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-2:9092" }
  kafka-3:
    image: barnabas-compose-test
    environment: { <<: *environment, KAFKA_BROKER_ID: 3, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-3:9092" }
