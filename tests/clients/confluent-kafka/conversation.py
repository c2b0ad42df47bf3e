"""Runs the client test scenario with confluent-kafka, the Python binding of librdkafka."""

import os
import sys

from confluent_kafka import Consumer, Producer, TopicPartition, libversion
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

bootstrap, topic = sys.argv[1:]
servers = {"bootstrap.servers": bootstrap}
if "KAFKA_USER" in os.environ:
    servers |= {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": os.environ["KAFKA_CA"],
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": os.environ["KAFKA_USER"],
        "sasl.password": os.environ["KAFKA_PASSWORD"],
    }
codecs = ["none", "gzip", "snappy", "lz4", "zstd"]


def consumer_of(group):
    settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    return Consumer({**servers, **settings})


def read(consumer):
    """Prints one record for each codec."""
    for _ in codecs:
        message = consumer.poll(30)
        print(" ", message.offset(), message.timestamp()[1], message.key(), message.value()[:20], message.headers())


admin = AdminClient(servers)
admin.create_topics([NewTopic(topic, num_partitions=1)])[topic].result()

keep = ConfigEntry("retention.ms", "-1", incremental_operation=AlterConfigOpType.SET)
resource = ConfigResource("topic", topic, incremental_configs=[keep])
admin.incremental_alter_configs([resource])[resource].result()

for second, codec in enumerate(codecs):
    producer = Producer({**servers, "compression.type": codec, "enable.idempotence": True})
    producer.produce(topic, key=codec, value="letter " * 100, headers={"from": "K."}, timestamp=1000 * (second + 1))
    producer.flush()

print("listed:", topic in admin.list_topics().topics)
partitions = admin.list_topics(topic).topics[topic].partitions
print("described:", [(partition.id, partition.leader, partition.replicas) for partition in partitions.values()])
config = admin.describe_configs([resource])[resource].result()
print("configured:", config["retention.ms"].value)

print("by assignment:")
consumer = consumer_of(topic)
consumer.assign([TopicPartition(topic, 0, 0)])
read(consumer)
print("at 3 s:", consumer.offsets_for_times([TopicPartition(topic, 0, 3000)])[0].offset)
consumer.close()

print("by group:")
consumer = consumer_of(topic)
consumer.subscribe([topic])
read(consumer)
consumer.commit(offsets=[TopicPartition(topic, 0, 5, metadata="read by K.")], asynchronous=False)
committed = consumer.committed([TopicPartition(topic, 0)])[0]
print("committed:", committed.offset, committed.metadata)
consumer.close()

print("by pattern:")
consumer = consumer_of(f"{topic}-pattern")
consumer.subscribe([f"^{topic}$"])
read(consumer)
consumer.close()

print("by a group whose partitions the broker assigns:")
# librdkafka supports the KIP-848 protocol since 2.12.
protocol = {"group.protocol": "consumer"} if libversion()[1] >= 0x020C0000 else {}
for subscription in topic, f"^{topic[:-1]}.$":
    settings = {"group.id": f"{topic}-assigned-{subscription}", "auto.offset.reset": "earliest"}
    consumer = Consumer({**servers, **settings, **protocol})
    consumer.subscribe([subscription])
    read(consumer)
    consumer.close()

print("in transactions:")
consumer = consumer_of(topic)
producer = Producer({**servers, "transactional.id": topic})
producer.init_transactions()
for decide in producer.abort_transaction, producer.commit_transaction:
    producer.begin_transaction()
    producer.produce(topic, value=decide.__name__)
    producer.flush()
    offsets = [TopicPartition(topic, 0, 3)]
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
    decide()
consumer.assign([TopicPartition(topic, 0, len(codecs))])
message = consumer.poll(30)
print(" ", message.offset(), message.value())
print("committed:", consumer.committed([TopicPartition(topic, 0)])[0].offset)
consumer.close()

admin.delete_topics([topic])[topic].result()
print("deleted")
