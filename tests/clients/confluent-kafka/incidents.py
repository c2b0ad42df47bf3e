"""Runs applications with each cause of lag, and healthy ones that resemble them, until the input ends.

Each group reads the topic with its name. The argument is the bootstrap address. Further arguments name one function to run.
"""

import os
import subprocess
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

SERVERS = {"bootstrap.servers": sys.argv[1]}
BAD_OFFSET = 20
SHORT_TIMEOUTS = {"session.timeout.ms": 10_000, "max.poll.interval.ms": 20_000}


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
        client = consumer(group, {**SHORT_TIMEOUTS, "enable.auto.commit": False})
        client.subscribe([group])
        while not client.poll(1):
            pass
        time.sleep(6)
        client.close()


def rebalance(group):
    """Keeps joining and leaving a group."""
    while True:
        client = consumer(group, {**SHORT_TIMEOUTS, "enable.auto.commit": False, "client.id": "flapping"})
        client.subscribe([group])
        deadline = time.monotonic() + 4
        while time.monotonic() < deadline:
            client.poll(0.5)
        client.close()


def drop_topic(group):
    client = consumer(group, SHORT_TIMEOUTS)
    commit_start(client, group)
    client.subscribe(["quiet"])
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


def work(group):
    """Needs longer than the stall timeout of the broker for one record, but stays within its poll interval."""
    client = consumer(group, {"enable.auto.offset.store": False})
    client.subscribe([group])
    while True:
        if record := client.poll(1):
            time.sleep(90 if record.offset() == 200 else 0)
            client.store_offsets(record)


def die(group):
    """Exits without leaving the group, after it has kept up for a while."""
    threading.Thread(target=consume, args=(group, SHORT_TIMEOUTS), daemon=True).start()
    time.sleep(50)
    os._exit(0)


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


def open_transaction(topic, transactional_id):
    producer = Producer({**SERVERS, "transactional.id": transactional_id, "transaction.timeout.ms": 900_000})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce(topic, b"open", partition=0)
    producer.flush()
    if topic == "blocked":
        os._exit(0)
    threading.Event().wait()


def in_process(*arguments):
    subprocess.run([sys.executable, __file__, sys.argv[1], *arguments], check=True)


if len(sys.argv) > 2:
    globals()[sys.argv[2]](*sys.argv[3:])

TOPICS = "stuck stuck-848 crashing blocked slow throttled rebalancing unassigned job healthy assigned rare".split()
TOPICS += ["killed", "waiting", "worker"]
admin = AdminClient(SERVERS)
for created in admin.create_topics([NewTopic(topic, 2) for topic in [*TOPICS, "quiet"]]).values():
    created.result()
# A group accepts this commit only before its first member joins.
commit_start(consumer("rebalancing"), "rebalancing")
for target, *arguments in [
    (produce, TOPICS),
    (retry_bad_record, "stuck", SHORT_TIMEOUTS),
    (retry_bad_record, "stuck-848", {"group.protocol": "consumer", "max.poll.interval.ms": 20_000}),
    (crash_on_first_record, "crashing"),
    (in_process, "die", "killed"),
    (work, "worker"),
    (open_transaction, "waiting", "checkpointing"),
    (consume, "waiting"),
    (in_process, "open_transaction", "blocked", "writer"),
    (consume, "blocked"),
    (consume, "uncommitted", {"isolation.level": "read_uncommitted"}, ["blocked"]),
    (consume, "slow", None, None, 0.125),
    (consume, "throttled"),
    (consume, "rebalancing", {**SHORT_TIMEOUTS, "enable.auto.commit": False}),
    (rebalance, "rebalancing"),
    (drop_topic, "unassigned"),
    (stop, "job"),
    (consume, "healthy"),
    (assign, "assigned"),
    (commit_rarely, "rare"),
]:
    threading.Thread(target=target, args=arguments, daemon=True).start()
sys.stdin.read()
os._exit(0)
