# One broker of a file that was written for the wurstmeister/kafka image, with setup services for Confluent's image.
services:
  kafka:
    image: barnabas-compose-test
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_HOST_NAME: kafka
      KAFKA_CREATE_TOPICS: orders:3:1,users:1:1:compact

  # Starts before the broker and waits for it.
  setup:
    image: barnabas-compose-test
    command: >
      bash -c 'cub kafka-ready -b kafka:9092 1 60 && cub kafka-ready 1 60 -b kafka:9092
      && kafka-topics --bootstrap-server kafka:9092 --create --topic payments'

  # Has no retries, so it fails if the broker is healthy before the topics exist.
  application:
    image: barnabas-compose-test
    depends_on:
      kafka: { condition: service_healthy }
    command: kafka-topics --bootstrap-server kafka:9092 --describe --topic users
