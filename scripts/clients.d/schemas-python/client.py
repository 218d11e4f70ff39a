"""The serializers of confluent-kafka for Python, with their default settings. See ../schemas.sh."""

import json
import sys
from pathlib import Path

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

action, url, topic, file, order = sys.argv[1:]
path, order = Path(file), json.loads(order)
client, context = SchemaRegistryClient({"url": url}), SerializationContext(topic, MessageField.VALUE)
if path.suffix == ".avsc":
    write, read = AvroSerializer(client, path.read_text()), AvroDeserializer(client)
elif path.suffix == ".json":
    write, read = JSONSerializer(path.read_text(), client), JSONDeserializer(None, schema_registry_client=client)
else:
    files = descriptor_pb2.FileDescriptorSet.FromString(path.with_suffix(".pb").read_bytes()).file
    kind = message_factory.GetMessages(files)["shop.Order"]
    write, read = ProtobufSerializer(kind, client), ProtobufDeserializer(kind, schema_registry_client=client)
    order = json_format.ParseDict(order, kind())

if action == "write":
    sys.stdout.buffer.write(write(order, context))
elif (found := read(sys.stdin.buffer.read(), context)) != order:
    sys.exit(f"{found} instead of {order}")
