"""Runs applications with each cause of lag, and healthy ones that resemble them, until the input ends.

Each group reads the topic with its name. The argument is the bootstrap address.
"""

import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

SERVERS = {"bootstrap.servers": sys.argv[1]}
BAD_OFFSET = 20


def consumer(group, configs=None):
    return Consumer({**SERVERS, "group.id": group, "client.id": group, "auto.offset.reset": "earliest", **(configs or {})})


def consume(group, configs=None, topics=None, delay=0):
    client = consumer(group, configs)
    client.subscribe(topics or [group])
    while True:
        if client.poll(1):
            time.sleep(delay)


def retry_bad_record(group, configs=None):
    client = consumer(group, {"enable.auto.offset.store": False, **(configs or {})})
    client.subscribe([group])
    while True:
        record = client.poll(1)
        if record and (record.partition(), record.offset()) == (0, BAD_OFFSET):
            client.seek(TopicPartition(group, 0, BAD_OFFSET))
            time.sleep(0.05)
        elif record:
            client.store_offsets(record)


def crash_on_first_record(group):
    while True:
        client = consumer(group, {"enable.auto.commit": False})
        client.subscribe([group])
        while not client.poll(1):
            pass
        time.sleep(6)
        client.close()


def rebalance(group):
    """Keeps joining and leaving a group."""
    while True:
        client = consumer(group, {"enable.auto.commit": False, "client.id": "flapping"})
        client.subscribe([group])
        deadline = time.monotonic() + 4
        while time.monotonic() < deadline:
            client.poll(0.5)
        client.close()


def drop_topic(group):
    client = consumer(group)
    commit_start(client, group)
    client.subscribe(["healthy"])
    while True:
        client.poll(1)


def assign(group):
    client = consumer(group)
    client.assign([TopicPartition(group, 0), TopicPartition(group, 1)])
    while True:
        client.poll(1)


def commit_rarely(group):
    client = consumer(group, {"auto.commit.interval.ms": 300_000})
    commit_start(client, group)
    client.subscribe([group])
    while True:
        client.poll(1)


def stop(group):
    client = consumer(group)
    client.subscribe([group])
    while not client.poll(1):
        pass
    client.close()


def commit_start(client, topic):
    while True:
        try:
            return client.commit(offsets=[TopicPartition(topic, 0, 0)], asynchronous=False)
        except KafkaException:
            time.sleep(0.5)


def produce(topics):
    producer = Producer({**SERVERS, "linger.ms": 100})
    while True:
        for topic in topics:
            for partition in (0, 0, 1, 1):
                producer.produce(topic, b"x" * 200, partition=partition)
        producer.poll(0)
        time.sleep(0.2)


def open_transaction(topic):
    producer = Producer({**SERVERS, "transactional.id": "writer", "transaction.timeout.ms": 900_000})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce(topic, b"open", partition=0)
    producer.flush()
    threading.Event().wait()


TOPICS = "stuck stuck-848 crashing blocked slow throttled rebalancing unassigned stopped healthy assigned rare".split()
admin = AdminClient(SERVERS)
for created in admin.create_topics([NewTopic(topic, 2) for topic in TOPICS]).values():
    created.result()
# A group accepts this commit only before its first member joins.
commit_start(consumer("rebalancing"), "rebalancing")
for target, *arguments in [
    (produce, TOPICS),
    (retry_bad_record, "stuck", {"session.timeout.ms": 10_000}),
    (retry_bad_record, "stuck-848", {"group.protocol": "consumer"}),
    (crash_on_first_record, "crashing"),
    (open_transaction, "blocked"),
    (consume, "blocked"),
    (consume, "uncommitted", {"isolation.level": "read_uncommitted"}, ["blocked"]),
    (consume, "slow", None, None, 0.125),
    (consume, "throttled"),
    (consume, "rebalancing", {"enable.auto.commit": False}),
    (rebalance, "rebalancing"),
    (drop_topic, "unassigned"),
    (stop, "stopped"),
    (consume, "healthy"),
    (assign, "assigned"),
    (commit_rarely, "rare"),
]:
    threading.Thread(target=target, args=arguments, daemon=True).start()
sys.stdin.read()
os._exit(0)
