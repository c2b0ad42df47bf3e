"""Runs the schema registry scenario with Confluent's Python serializers."""

import base64
import json
import subprocess
import sys
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

bootstrap, urls = sys.argv[1:]


def connect():
    return SchemaRegistryClient({"url": urls, "max.retries": 5, "retries.wait.ms": 50, "retries.max.wait.ms": 200})


def order_class(namespace):
    """Returns the class that protoc would generate."""
    pool = descriptor_pool.DescriptorPool()

    def add(message, dependency, **field):
        file = descriptor_pb2.FileDescriptorProto(
            name=f"{namespace}/{message.lower()}.proto", package=namespace, syntax="proto3", dependency=dependency
        )
        file.message_type.add(name=message).field.add(number=1, label="LABEL_OPTIONAL", **field)
        pool.Add(file)
        return file.name

    customer = add("Customer", [], name="name", type="TYPE_STRING")
    add("Order", [customer], name="customer", type="TYPE_MESSAGE", type_name=f".{namespace}.Customer")
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{namespace}.Order"))


def produce(namespace):
    registry = connect()

    def referring(schema_type, name, customer, order):
        registry.register_schema(name, Schema(json.dumps(customer), schema_type))
        return Schema(json.dumps(order, indent=2), schema_type, [SchemaReference(name, name, 1)])

    def record(name, field, field_type):
        return {"type": "record", "name": name, "namespace": namespace, "fields": [{"name": field, "type": field_type}]}

    name = f"{namespace}.Customer"
    avro_schema = referring("AVRO", name, record("Customer", "name", "string"), record("Order", "customer", name))
    json_schema = referring(
        "JSON",
        f"{namespace}.json",
        {"type": "object", "properties": {"name": {"type": "string"}}},
        {"type": "object", "properties": {"customer": {"$ref": f"{namespace}.json"}}},
    )
    message = order_class(namespace)
    producer, results = Producer({"bootstrap.servers": bootstrap}), []
    for name, conf in ("python", {}), ("header", {"schema.id.serializer": header_schema_id_serializer}):
        order = {"customer": {"name": name}}
        for suffix, serialize, value in (
            ("avro", AvroSerializer(registry, avro_schema, conf=conf), order),
            ("json", JSONSerializer(json_schema, registry, conf=conf), order),
            ("protobuf", ProtobufSerializer(message, registry, conf=conf), message(**order)),
        ):
            topic, headers = f"{namespace}-{suffix}", []
            data = serialize(value, SerializationContext(topic, MessageField.VALUE, headers))
            producer.produce(topic, data, headers=headers, on_delivery=lambda error, _: results.append(error))
    producer.flush()
    assert results == [None] * 6, results


def consume(namespace):
    registry = connect()
    for suffix, deserialize in (
        ("avro", AvroDeserializer(registry)),
        ("json", JSONDeserializer(None, schema_registry_client=registry)),
        ("protobuf", ProtobufDeserializer(order_class(namespace), schema_registry_client=registry)),
    ):
        topic, names = f"{namespace}-{suffix}", set()
        consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "python", "enable.auto.commit": False})
        consumer.assign([TopicPartition(topic, 0, 0)])
        while len(names) < 4:
            record = consumer.poll()
            assert record.error() is None, record.error()
            order = deserialize(record.value(), SerializationContext(topic, MessageField.VALUE, record.headers()))
            names.add(order.customer.name if suffix == "protobuf" else order["customer"]["name"])
        consumer.close()
        print(f"read {topic}:", *sorted(names), flush=True)


def special(descriptor):
    """Writes a nested message that follows a map, and a value of the Avro schema "bytes"."""
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(base64.b64decode(descriptor))
    inner = message_factory.GetMessageClass(pool.FindMessageTypeByName("Outer.Inner"))
    producer, results = Producer({"bootstrap.servers": bootstrap}), []
    for topic, serialize, value in (
        ("python-bytes", AvroSerializer(connect(), '"bytes"'), b"hello"),
        ("python-nested", ProtobufSerializer(inner, connect()), inner(inner=7)),
        ("python-normalized", ProtobufSerializer(inner, connect(), conf={"normalize.schemas": True}), inner(inner=7)),
    ):
        data = serialize(value, SerializationContext(topic, MessageField.VALUE))
        producer.produce(topic, data, on_delivery=lambda error, _: results.append(error))
    producer.flush()
    assert results == [None] * 3, results


def protoc(text):
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "schema.proto").write_text(text, encoding="utf-8")
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I.", "-oout", "schema.proto"], cwd=directory, check=True)
        return descriptor_pb2.FileDescriptorSet.FromString(Path(directory, "out").read_bytes()).file[0]


def compare(path):
    """Checks that protoc compiles a file and the registry's text of it to the same descriptor, which has the same ID."""
    subject, text = Path(path).name, Path(path).read_text(encoding="utf-8")
    schema_id = connect().register_schema(subject, Schema(text, "PROTOBUF"))
    printed = connect().get_schema(schema_id).schema_str
    descriptor = protoc(text)
    assert protoc(printed) == descriptor, printed
    encoded = base64.b64encode(descriptor.SerializeToString()).decode()
    assert connect().lookup_schema(subject, Schema(encoded, "PROTOBUF")).schema_id == schema_id


for line in sys.stdin:
    command, argument = line.strip().split(maxsplit=1)
    {"produce": produce, "consume": consume, "special": special, "compare": compare}[command](argument)
    print("finished", command, argument, flush=True)
