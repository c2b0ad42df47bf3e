"""Produces a record, and consumes it as a member of a consumer group."""

import sys
from contextlib import closing

from confluent_kafka import Consumer, KafkaException, Producer

servers = sys.argv[1] if len(sys.argv) > 1 else "localhost:9092"


def check_delivery(error, _record):
    if error:
        raise KafkaException(error)


producer = Producer({"bootstrap.servers": servers})
producer.produce("letters-python", key="Klamm", value="Dear Mr. Land Surveyor,", on_delivery=check_delivery)
producer.flush()

config = {
    "bootstrap.servers": servers,
    "group.id": "castle-python",
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
}
with closing(Consumer(config)) as consumer:
    consumer.subscribe(["letters-python"])
    record = consumer.poll()
    if record.error():
        raise KafkaException(record.error())
    print(f"{record.offset()} {record.key().decode()}: {record.value().decode()}")
    consumer.commit(record, asynchronous=False)
