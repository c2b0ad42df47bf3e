// Runs the client test scenario with @platformatic/kafka.
import { Admin, Consumer, Producer, stringDeserializers, stringSerializers } from '@platformatic/kafka'
import { ConfigResourceTypes, IncrementalAlterConfigOperationTypes } from '@platformatic/kafka'

const [bootstrap, topic] = process.argv.slice(2)
const client = { clientId: 'conversation', bootstrapBrokers: [bootstrap] }
const codecs = ['none', 'gzip', 'snappy', 'lz4', 'zstd']

// Prints the group's next `count` records and returns the last one.
async function read(count) {
  const stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest', autocommit: false })
  for await (const message of stream) {
    console.log(' ', message.offset, message.timestamp, message.key, message.value.slice(0, 20), message.headers)
    if (--count === 0) return message
  }
}

const admin = new Admin(client)
await admin.createTopics({ topics: [topic], partitions: 1, replicas: 1 })
const resource = { resourceType: ConfigResourceTypes.TOPIC, resourceName: topic }
const configs = [{ name: 'retention.ms', value: '-1', configOperation: IncrementalAlterConfigOperationTypes.SET }]
await admin.incrementalAlterConfigs({ resources: [{ ...resource, configs }] })

const producer = new Producer({ ...client, serializers: stringSerializers })
for (const [second, codec] of codecs.entries()) {
  const value = 'letter '.repeat(100)
  const message = { topic, key: codec, value, headers: { from: 'K.' }, timestamp: 1000n * BigInt(second + 1) }
  await producer.send({ messages: [message], compression: codec })
}
await producer.close()

console.log('listed:', (await admin.listTopics()).includes(topic))
const metadata = await admin.metadata({ topics: [topic] })
console.log('described:', metadata.topics.get(topic).partitions)
const [described] = await admin.describeConfigs({ resources: [{ ...resource, configurationKeys: ['retention.ms'] }] })
console.log('configured:', described.configs[0].value)
const partitions = [{ partitionIndex: 0, timestamp: 3000n }]
const [found] = await admin.listOffsets({ topics: [{ name: topic, partitions }] })
console.log('at 3 s:', found.partitions[0].offset)

// Manual assignment and pattern subscription are skipped because this client supports neither.
console.log('by group:')
const consumer = new Consumer({ ...client, groupId: topic, deserializers: stringDeserializers })
const last = await read(codecs.length)
await last.commit()
// This client does not support offset metadata.
const [group] = await admin.listConsumerGroupOffsets({ groups: [topic] })
console.log('committed:', group.topics[0].partitions)

console.log('in transactions:')
const writer = new Producer({ ...client, transactionalId: topic, idempotent: true, serializers: stringSerializers })
for (const decide of ['abort', 'commit']) {
  const transaction = await writer.beginTransaction()
  await transaction.send({ messages: [{ topic, value: decide, timestamp: 6000n }] })
  await transaction.addConsumer(consumer)
  await transaction.addOffset(last)
  await transaction[decide]()
}
await writer.close()
await read(1)
await consumer.close(true)

await admin.deleteTopics({ topics: [topic] })
await admin.close()
console.log('deleted')
