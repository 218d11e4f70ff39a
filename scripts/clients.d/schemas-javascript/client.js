// The serializers of confluent-kafka for JavaScript. They register only if they are told to. See ../schemas.sh.

const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const registry = require("@confluentinc/schemaregistry");

const [action, url, topic, file, text] = process.argv.slice(2);
const format = { avsc: "Avro", json: "Json", proto: "Protobuf" }[file.split(".").pop()];
const client = new registry.SchemaRegistryClient({ baseURLs: [url] });
const open = (kind, settings) => new registry[format + kind](client, registry.SerdeType.VALUE, settings);
const order = JSON.parse(text);

async function write() {
  if (format !== "Protobuf") {
    await client.register(`${topic}-value`, { schemaType: format.toUpperCase(), schema: readFileSync(file, "utf8") });
    return open("Serializer", { useLatestVersion: true }).serialize(topic, order);
  }
  const files = protobuf.fromBinary(FileDescriptorSetSchema, readFileSync(file.replace(/proto$/, "pb")));
  const kind = protobuf.createFileRegistry(files).getMessage("shop.Order");
  const serializer = open("Serializer", { autoRegisterSchemas: true });
  serializer.registry.add(kind);
  return serializer.serialize(topic, protobuf.fromJson(kind, order));
}

async function main() {
  if (action === "write") return process.stdout.write(await write());
  const { item, count, labels } = await open("Deserializer", {}).deserialize(topic, readFileSync(0));
  return assert.deepEqual({ item, count, labels }, order);
}

main();
