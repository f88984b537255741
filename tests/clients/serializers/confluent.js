// Confluent's JavaScript serializers. The arguments are the registry's URL and a broker. lab/schemas/shop.py describes the requests.
"use strict";

const fs = require("node:fs");
const readline = require("node:readline");
const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const sr = require("@confluentinc/schemaregistry");
const { Kafka, logLevel } = require("kafkajs");

const [url, bootstrap] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING });
const { VALUE } = sr.SerdeType;

// A new client has an empty cache, so it has to ask the registry.
const registry = () => new sr.SchemaRegistryClient({ baseURLs: [url] });

async function serialize({ topic, format, imports, text, descriptors, value, header }, headers) {
  const conf = header ? { schemaIdSerializer: sr.HeaderSchemaIdSerializer } : {};
  if (format === "PROTOBUF") {
    const files = protobuf.createFileRegistry(protobuf.fromBinary(FileDescriptorSetSchema, fs.readFileSync(descriptors)));
    const serializer = new sr.ProtobufSerializer(registry(), VALUE, { ...conf, autoRegisterSchemas: true, registry: files });
    return serializer.serialize(topic, protobuf.fromJson(files.getMessage("shop.Order"), value), headers);
  }
  let references = [];
  for (const file of imports) {
    const schema = { schemaType: format, schema: file.text, references };
    await registry().register(file.name, schema);
    references = [{ name: file.name, subject: file.name, version: await registry().getVersion(file.name, schema) }];
  }
  const useSchemaId = await registry().register(`${topic}-value`, { schemaType: format, schema: text, references });
  const Serializer = format === "AVRO" ? sr.AvroSerializer : sr.JsonSerializer;
  return new Serializer(registry(), VALUE, { ...conf, useSchemaId, validate: true }).serialize(topic, value, headers);
}

async function deserialize(topic, format, record) {
  const Deserializer = { AVRO: sr.AvroDeserializer, PROTOBUF: sr.ProtobufDeserializer, JSON: sr.JsonDeserializer }[format];
  const deserializer = new Deserializer(registry(), VALUE, { validate: true });
  const value = await deserializer.deserialize(topic, record.value, record.headers);
  return format === "PROTOBUF" ? protobuf.toJson(deserializer.fileRegistry.getMessage(value.$typeName), value) : value;
}

async function write(request) {
  const headers = {};
  const value = await serialize(request, headers);
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: request.topic, messages: [{ value, headers }] }).finally(() => producer.disconnect());
}

async function read({ topic, format, count }) {
  const consumer = kafka.consumer({ groupId: `javascript-${topic}`, maxWaitTimeInMs: 100 });
  const records = [];
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async ({ message }) => records.push(message) === count && resolve() }).catch(reject);
  }).finally(() => consumer.disconnect());
  return { values: await Promise.all(records.map((record) => deserialize(topic, format, record))) };
}

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    const answer = await { write, read }[request.op](request).then(
      (result) => ({ ok: true, ...result }),
      (error) => ({ ok: false, error: error.stack }),
    );
    console.log(JSON.stringify(answer));
  }
}

main();
