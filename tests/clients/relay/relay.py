"""Produces each line of input to a topic, and prints what a group with the topic's name receives."""

import os
import sys
import threading

from confluent_kafka import Consumer, Producer

bootstrap, topic = sys.argv[1:]


def consume():
    consumer = Consumer({
        "bootstrap.servers": bootstrap,
        "group.id": topic,
        "auto.offset.reset": "earliest",
        "auto.commit.interval.ms": 500,
    })
    consumer.subscribe([topic])
    while True:
        message = consumer.poll()
        print(message.error() or f"received {message.value().decode()}", flush=True)


def check(error, _message):
    if error:
        print(error, flush=True)
        os._exit(1)


threading.Thread(target=consume, daemon=True).start()
producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
for line in sys.stdin:
    producer.produce(topic, line.strip(), on_delivery=check)
    producer.flush()
os._exit(0)
