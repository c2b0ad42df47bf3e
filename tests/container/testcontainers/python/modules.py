"""Starts the image in both modes of the Testcontainers module, and produces and consumes a record."""

import sys

from kafka import KafkaConsumer, KafkaProducer
from testcontainers.community.kafka import KafkaContainer


def round_trip(name, container):
    with container as kafka:
        servers = kafka.get_bootstrap_server()
        producer = KafkaProducer(bootstrap_servers=servers)
        producer.send("greetings", b"hello").get(timeout=60)
        producer.close()
        consumer = KafkaConsumer(
            "greetings",
            bootstrap_servers=servers,
            group_id="readers",
            auto_offset_reset="earliest",
            consumer_timeout_ms=60_000,
        )
        assert next(consumer).value == b"hello"
        consumer.close()
        # The start script continues after an error, so check that only the broker wrote to standard error.
        for line in kafka.get_logs()[1].decode().splitlines():
            assert " INFO " in line or " WARN " in line, line
    print(name, "passed")


image = sys.argv[1]
round_trip("ZooKeeper mode", KafkaContainer(f"{image}:0.2.0"))
round_trip("KRaft mode", KafkaContainer(f"{image}:8.0.0").with_kraft())
