// Produces a record, and consumes it as a member of a consumer group.

import { Consumer, Producer, stringDeserializers, stringSerializers } from "@platformatic/kafka";

const client = { clientId: "letters", bootstrapBrokers: [process.argv[2] ?? "localhost:9092"] };

const producer = new Producer({ ...client, serializers: stringSerializers, autocreateTopics: true });
await producer.send({ messages: [{ topic: "letters-node", key: "Klamm", value: "Dear Mr. Land Surveyor," }] });
await producer.close();

const consumer = new Consumer({ ...client, groupId: "castle-node", deserializers: stringDeserializers });
const records = await consumer.consume({
  topics: ["letters-node"],
  mode: "committed",
  fallbackMode: "earliest",
  autocommit: false,
  maxWaitTime: 500,
});
for await (const record of records) {
  console.log(`${record.offset} ${record.key}: ${record.value}`);
  await record.commit();
  break;
}
await consumer.close(true);
