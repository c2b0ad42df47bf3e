// Starts the image in each mode of the Testcontainers module, and produces and consumes a record.
const assert = require("node:assert");
const fs = require("node:fs");
const { KafkaContainer } = require("@testcontainers/kafka");
const { Kafka, logLevel } = require("kafkajs");

async function roundTrip(name, container, port = 9093, security = {}) {
  const started = await container.start();
  // The containers of version 10 are not disposable themselves.
  await using _stop = { [Symbol.asyncDispose]: () => started.stop() };
  const brokers = [`${started.getHost()}:${started.getMappedPort(port)}`];
  const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING, ...security });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "greetings", messages: [{ value: "hello" }] });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topic: "greetings", fromBeginning: true });
  const { promise, resolve } = Promise.withResolvers();
  await consumer.run({ eachMessage: async ({ message }) => resolve(message.value.toString()) });
  assert.strictEqual(await promise, "hello");
  await consumer.disconnect();
  console.log(name, "passed");
}

async function main(image) {
  // These versions wait for ZooKeeper's port instead of the health check.
  for (const version of [10, 11]) {
    const older = require(`testcontainers-kafka-${version}`);
    await roundTrip(`version ${version}`, new older.KafkaContainer(`${image}:0.2.0`));
  }
  await roundTrip("ZooKeeper mode", new KafkaContainer(`${image}:0.2.0`));
  await roundTrip("KRaft mode", new KafkaContainer(`${image}:8.0.0`));
  const secured = new KafkaContainer(`${image}:8.0.0`).withSaslSslListener({
    port: 9096,
    sasl: { mechanism: "SCRAM-SHA-512", user: { name: "alice", password: "two words" } },
    keystore: { content: fs.readFileSync("keystore.pfx"), passphrase: "secret" },
  });
  await roundTrip("KRaft mode with SASL_SSL", secured, 9096, {
    ssl: { ca: [fs.readFileSync("certificate.pem")] },
    sasl: { mechanism: "scram-sha-512", username: "alice", password: "two words" },
  });
}

// Node.js exits without an error if a promise can never resolve.
process.exitCode = 1;
main(process.argv[2]).then(() => (process.exitCode = 0));
