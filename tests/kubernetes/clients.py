"""Kafka clients for the scenarios, based on librdkafka."""

import logging
import os
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from control_plane import wait_for
from kubelet import in_background

TOPIC = "orders"
PARTITIONS = 6


def metadata(config, timeout=60):
    admin = AdminClient({"log_level": 0, **config})
    return admin.list_topics(timeout=timeout)


def advertised(config):
    """Returns the advertised addresses of the online brokers, ordered by node ID."""
    return [f"{broker.host}:{broker.port}" for _, broker in sorted(metadata(config).brokers.items())]


def rejection(config):
    """Returns the first error of a client that must not be able to connect."""
    errors = []
    producer = Producer({"log_level": 0, "error_cb": errors.append, **config})
    producer.produce(TOPIC, b"rejected", on_delivery=lambda *_: errors.append("The record was delivered"))
    wait_for("a client error", lambda: producer.poll(0) is not None and errors)
    producer.purge()
    return str(errors[0])


def consume_keys(config):
    """Returns the keys of all records in the topic."""
    consumer = Consumer({"log_level": 0, "group.id": "test", "enable.partition.eof": True, "enable.auto.commit": False, **config})
    consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    keys, finished = [], set()
    while len(finished) < PARTITIONS:
        record = consumer.poll(60)
        assert record is not None, f"Only the partitions {finished} could be consumed"
        if not record.error():
            keys.append(int(record.key()))
        elif record.error().name() == "_PARTITION_EOF":
            finished.add(record.partition())
        else:
            raise KafkaException(record.error())
    consumer.close()
    return keys


class Load(logging.Handler):
    """Produces numbered records to all partitions with acks=all until `verify` is called."""

    def __init__(self, config):
        super().__init__()
        self.config, self.is_running = config, True
        self.next = len(consume_keys(config))
        self.acknowledged, self.errors, self.retries = 0, [], []
        self.record_bytes = 100
        # The producer hides retriable errors such as NOT_ENOUGH_REPLICAS, except in its debug log.
        logger = logging.Logger("producer")
        logger.addHandler(self)
        options = {"acks": "all", "enable.idempotence": True, "linger.ms": 50, "message.timeout.ms": 60000, "debug": "msg"}
        self.producer = Producer({**config, **options}, logger=logger)
        self.thread = in_background(self.produce)

    def emit(self, record):
        if "encountered error" in (message := record.getMessage()):
            self.retries.append(message)

    def produce(self):
        while self.is_running:
            for partition in range(PARTITIONS):
                value = os.urandom(self.record_bytes)
                self.producer.produce(TOPIC, value, str(self.next), partition, on_delivery=self.delivered)
                self.next += 1
            self.producer.poll(0)
            time.sleep(0.05)

    def delivered(self, error, _record):
        if error:
            self.errors.append(error)
        else:
            self.acknowledged += 1

    def wait_for_records(self, count):
        target = self.acknowledged + count
        wait_for(f"{count} acknowledged records", lambda: self.acknowledged >= target)

    def verify(self):
        """Stops, and checks that no write failed and that the topic contains every record once."""
        self.wait_for_records(PARTITIONS)
        self.is_running = False
        self.thread.join()
        assert self.producer.flush(90) == 0 and not self.errors, self.errors[:5]
        blocked = [message for message in self.retries if "in-sync replicas" in message]
        assert not blocked, f"{len(blocked)} requests failed with NOT_ENOUGH_REPLICAS: {blocked[0]}"
        assert sorted(consume_keys(self.config)) == list(range(self.next))
        print(f"{self.acknowledged} records were acknowledged and consumed, with {len(self.retries)} retried batches")
        self.producer = None
