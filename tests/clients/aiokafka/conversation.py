"""Runs the client test scenario with aiokafka, the asyncio client for Python."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType

bootstrap, topic = sys.argv[1:]
partition = TopicPartition(topic, 0)
codecs = [None, "gzip", "snappy", "lz4", "zstd"]


def consumer_of(group, isolation="read_uncommitted"):
    return AIOKafkaConsumer(
        bootstrap_servers=bootstrap,
        group_id=group,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        isolation_level=isolation,
    )


async def read(consumer):
    """Prints one record for each codec."""
    for _ in codecs:
        record = await consumer.getone()
        print(" ", record.offset, record.timestamp, record.key, record.value[:20], record.headers)


async def main():
    admin = AIOKafkaAdminClient(bootstrap_servers=bootstrap)
    await admin.start()
    await admin.create_topics([NewTopic(topic, num_partitions=1, replication_factor=1)])
    await admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, {"retention.ms": "-1"})])

    for second, codec in enumerate(codecs):
        async with AIOKafkaProducer(
            bootstrap_servers=bootstrap, compression_type=codec, enable_idempotence=True
        ) as producer:
            key, headers = str(codec).encode(), [("from", b"K.")]
            time = 1000 * (second + 1)
            await producer.send_and_wait(topic, b"letter " * 100, key, timestamp_ms=time, headers=headers)

    print("listed:", topic in await admin.list_topics())
    described = await admin.describe_topics([topic])
    print("described:", [(part["partition"], part["leader"]) for part in described[0]["partitions"]])
    responses = await admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
    print("configured:", [entry[:2] for entry in responses[0].resources[0][4] if entry[0] == "retention.ms"])

    print("by assignment:")
    async with consumer_of(None) as consumer:
        consumer.assign([partition])
        await read(consumer)
        print("at 3 s:", (await consumer.offsets_for_times({partition: 3000}))[partition].offset)

    print("by group:")
    async with consumer_of(topic) as consumer:
        consumer.subscribe([topic])
        await read(consumer)
        await consumer.commit({partition: (5, "read by K.")})
    print("committed:", (await admin.list_consumer_group_offsets(topic))[partition])

    print("by pattern:")
    async with consumer_of(f"{topic}-pattern") as consumer:
        consumer.subscribe(pattern=f"^{topic}$")
        await read(consumer)

    print("in transactions:")
    async with AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id=topic) as producer:
        for decide in producer.abort_transaction, producer.commit_transaction:
            await producer.begin_transaction()
            await producer.send_and_wait(topic, decide.__name__.encode())
            await producer.send_offsets_to_transaction({partition: 3}, topic)
            await decide()
    async with consumer_of(None, "read_committed") as consumer:
        consumer.assign([partition])
        consumer.seek(partition, len(codecs))
        record = await consumer.getone()
        print(" ", record.offset, record.value)
    print("committed:", (await admin.list_consumer_group_offsets(topic))[partition])

    await admin.delete_topics([topic])
    await admin.close()
    print("deleted")


asyncio.run(main())
