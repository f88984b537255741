"""Confluent's Python serializers. The arguments are the registry's URL and a broker. lab/schemas/shop.py describes the requests."""

import re
import sys
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from driver import TIMEOUT, serve
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

URL, BOOTSTRAP = sys.argv[1:]


def registry():
    """A new client has an empty cache, so it has to ask the registry."""
    return SchemaRegistryClient({"url": URL})


def drop_default_json_names(messages):
    for message in messages:
        drop_default_json_names(message.nested_type)
        for field in message.field:
            if field.json_name == re.sub("_(.)", lambda found: found[1].upper(), field.name):
                field.ClearField("json_name")


def order_class(descriptors):
    """Builds the class that protoc would generate, but in a pool of its own, so that several versions can exist together."""
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(Path(descriptors).read_bytes()).file:
        drop_default_json_names(file.message_type)
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def register_imports(format, imports):
    references = []
    for file in imports:
        schema = Schema(file["text"], format, references)
        registry().register_schema(file["name"], schema)
        references = [SchemaReference(file["name"], file["name"], registry().lookup_schema(file["name"], schema).version)]
    return references


class Driver:
    def __init__(self):
        self.producer = Producer({"bootstrap.servers": BOOTSTRAP})

    def write(self, topic, format, imports, text, descriptors, value, header):
        if format == "PROTOBUF":
            order = order_class(descriptors)
            value = json_format.ParseDict(value, order())
            serializer = lambda conf: ProtobufSerializer(order, registry(), conf)
        else:
            schema = Schema(text, format, register_imports(format, imports))
            kind = AvroSerializer if format == "AVRO" else JSONSerializer
            serializer = lambda conf: kind(schema_registry_client=registry(), schema_str=schema, conf=conf)

        def serialize(conf):
            context = SerializationContext(topic, MessageField.VALUE, [])
            if header:
                conf = {**conf, "schema.id.serializer": header_schema_id_serializer}
            return {"value": serializer(conf)(value, context), "headers": context.headers}

        record, errors = serialize({}), []
        for conf in {"auto.register.schemas": False}, {"auto.register.schemas": False, "use.latest.version": True}:
            if (other := serialize(conf)) != record:
                raise ValueError(f"with {conf}, the record is {other} instead of {record}")
        self.producer.produce(topic, **record, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush(TIMEOUT)
        if errors != [None]:
            raise KafkaException(*errors)

    def read(self, topic, format, descriptors, count):
        consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "python", "enable.auto.commit": False})
        consumer.assign([TopicPartition(topic, 0, 0)])
        records = consumer.consume(count, TIMEOUT)
        consumer.close()
        if format == "PROTOBUF":
            messages = ProtobufDeserializer(order_class(descriptors), schema_registry_client=registry())
            deserialize = lambda *record: json_format.MessageToDict(messages(*record))
        else:
            deserialize = (AvroDeserializer if format == "AVRO" else JSONDeserializer)(schema_registry_client=registry(), schema_str=None)
        return {"values": [deserialize(one.value(), SerializationContext(topic, MessageField.VALUE, one.headers())) for one in records]}


serve(Driver())
