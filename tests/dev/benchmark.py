"""Measures the time from starting `barnabas dev` until a consumer group has received the first record.

    pip install confluent-kafka kafka-python
    python3 tests/dev/benchmark.py target/release/barnabas

It then runs 50 brokers at once and reports their startup time, memory and threads. The last step needs Linux.
"""

import json
import os
import re
import statistics
import subprocess
import sys
import time
from pathlib import Path

import confluent_kafka
import kafka

ROUNDS = 15
INSTANCES = 50


def launch():
    command = [sys.argv[1], "dev", "--topic", "t", "--override", "barnabas.log.level=warn"]
    return subprocess.Popen(command, stdout=subprocess.PIPE)


def wait_until_ready(broker):
    return json.loads(broker.stdout.readline())["bootstrap_servers"]


def stop(broker):
    broker.terminate()
    broker.wait()


def librdkafka(address, protocol):
    """Returns the time at which the record was consumed."""
    common = {"bootstrap.servers": address, "log_level": 3}
    producer = confluent_kafka.Producer(common)
    producer.produce("t", b"hello")
    group = {"group.id": "g", "group.protocol": protocol, "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer(common | group)
    consumer.subscribe(["t"])
    assert producer.flush(30) == 0
    assert consumer.poll(30).value() == b"hello"
    consumed = time.perf_counter()
    consumer.close()
    return consumed


def kafka_python(address):
    """Returns the time at which the record was consumed."""
    producer = kafka.KafkaProducer(bootstrap_servers=address)
    producer.send("t", b"hello").get(30)
    consumer = kafka.KafkaConsumer("t", bootstrap_servers=address, group_id="g", auto_offset_reset="earliest")
    assert next(consumer).value == b"hello"
    consumed = time.perf_counter()
    consumer.close()
    producer.close()
    return consumed


def summary(seconds):
    return f"{statistics.median(seconds) * 1000:.0f} ms ({min(seconds) * 1000:.0f} to {max(seconds) * 1000:.0f})"


def first_record(name, client):
    ready, consumed = [], []
    for _ in range(ROUNDS):
        started = time.perf_counter()
        broker = launch()
        address = wait_until_ready(broker)
        ready.append(time.perf_counter() - started)
        consumed.append(client(address) - started)
        stop(broker)
    print(f"{name}: ready after {summary(ready)}, first record after {summary(consumed)}")


def mean_of_proc_field(brokers, file, field):
    texts = [Path(f"/proc/{broker.pid}/{file}").read_text() for broker in brokers]
    return statistics.mean(int(re.search(rf"^{field}:\s+(\d+)", text, re.MULTILINE)[1]) for text in texts)


def many_instances():
    started = time.perf_counter()
    brokers = [launch() for _ in range(INSTANCES)]
    addresses = [wait_until_ready(broker) for broker in brokers]
    seconds = time.perf_counter() - started
    for address in addresses:
        kafka_python(address)
    memory = mean_of_proc_field(brokers, "smaps_rollup", "Pss") / 1024
    threads = mean_of_proc_field(brokers, "status", "Threads")
    print(f"{INSTANCES} brokers: ready after {seconds:.2f} s, each with {memory:.1f} MiB (PSS) and {threads:.0f} threads")
    for broker in brokers:
        stop(broker)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}, median (range) of {ROUNDS} rounds")
    first_record("kafka-python", kafka_python)
    first_record("confluent-kafka, classic protocol", lambda address: librdkafka(address, "classic"))
    first_record("confluent-kafka, consumer protocol", lambda address: librdkafka(address, "consumer"))
    many_instances()
