"""Runs the client test scenario with kafka-python."""

import os
import sys

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource
from kafka.structs import OffsetAndMetadata

bootstrap, topic = sys.argv[1:]
servers = {"bootstrap_servers": bootstrap}
if "KAFKA_USER" in os.environ:
    servers |= {
        "security_protocol": "SASL_SSL",
        "ssl_cafile": os.environ["KAFKA_CA"],
        "sasl_mechanism": "SCRAM-SHA-512",
        "sasl_plain_username": os.environ["KAFKA_USER"],
        "sasl_plain_password": os.environ["KAFKA_PASSWORD"],
    }
partition = TopicPartition(topic, 0)
codecs = [None, "gzip", "snappy", "lz4", "zstd"]


def consumer_of(group, isolation="read_uncommitted"):
    return KafkaConsumer(
        **servers,
        group_id=group,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        isolation_level=isolation,
    )


def read(consumer):
    """Prints one record for each codec."""
    for _, record in zip(codecs, consumer):
        print(" ", record.offset, record.timestamp, record.key, record.value[:20], record.headers)


admin = KafkaAdminClient(**servers)
admin.create_topics({topic: {"num_partitions": 1, "replication_factor": 1}})
# The broker may not know the new topic yet, and kafka-python reports that as an empty config instead of an error.
while not admin.describe_configs([ConfigResource("topic", topic)], config_filter="dynamic")["topic"][topic]:
    pass
admin.alter_configs([ConfigResource("topic", topic, {"retention.ms": "-1"})])

for second, codec in enumerate(codecs):
    producer = KafkaProducer(**servers, compression_type=codec)
    key, headers = str(codec).encode(), [("from", b"K.")]
    producer.send(topic, b"letter " * 100, key, headers, timestamp_ms=1000 * (second + 1)).get(timeout=30)
    producer.close()

print("listed:", topic in admin.list_topics())
described = admin.describe_topics([topic])[0]
print("described:", [(part["partition_index"], part["leader_id"]) for part in described["partitions"]])
print("configured:", admin.describe_configs([ConfigResource("topic", topic)])["topic"][topic]["retention.ms"]["value"])

print("by assignment:")
consumer = consumer_of(topic)
consumer.assign([partition])
read(consumer)
consumer.seek(partition, 3)
print("after seek:", next(consumer).offset)
print("bounds:", consumer.beginning_offsets([partition]), consumer.end_offsets([partition]))
print("at 3 s:", consumer.offsets_for_times({partition: 3000})[partition].offset)
consumer.close()

print("by group:")
consumer = consumer_of(topic)
consumer.subscribe([topic])
read(consumer)
consumer.commit({partition: OffsetAndMetadata(5, "read by K.", -1)})
print("committed:", consumer.committed(partition, metadata=True))
consumer.close()

print("by pattern:")
consumer = consumer_of(f"{topic}-pattern")
consumer.subscribe(pattern=f"^{topic}$")
read(consumer)
consumer.close()

print("in transactions:")
consumer = consumer_of(topic, "read_committed")
producer = KafkaProducer(**servers, transactional_id=topic)
producer.init_transactions()
for decide in producer.abort_transaction, producer.commit_transaction:
    producer.begin_transaction()
    producer.send(topic, decide.__name__.encode()).get(timeout=30)
    producer.send_offsets_to_transaction({partition: OffsetAndMetadata(3, "", -1)}, consumer.group_metadata())
    decide()
producer.close()
consumer.assign([partition])
consumer.seek(partition, len(codecs))
record = next(consumer)
print(" ", record.offset, record.value)
print("committed:", consumer.committed(partition))
consumer.close()

admin.delete_topics([topic])
admin.close()
print("deleted")
