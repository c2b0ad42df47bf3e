// Runs the client test scenario with kafkajs.
const { CompressionTypes, ConfigResourceTypes, Kafka, logLevel } = require('kafkajs')

const [bootstrap, topic] = process.argv.slice(2)
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.ERROR })
// The other codecs require separate packages.
const codecs = ['None', 'GZIP']

// Prints one record for each codec, commits with offset metadata and leaves the group.
async function read(group, subscription) {
  const consumer = kafka.consumer({ groupId: group })
  await consumer.connect()
  await consumer.subscribe({ topics: [subscription], fromBeginning: true })
  let seen = 0
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error))
    consumer.run({
      autoCommit: false,
      eachMessage: async ({ partition, message: { offset, timestamp, key, value, headers } }) => {
        console.log(' ', offset, timestamp, `${key}`, `${value.subarray(0, 20)}`, `${headers.from}`)
        if (++seen < codecs.length) return
        await consumer.commitOffsets([{ topic, partition, offset: `${seen}`, metadata: 'read by K.' }])
        resolve()
      },
    })
  })
  await consumer.disconnect()
}

async function main() {
  const admin = kafka.admin()
  await admin.connect()
  await admin.createTopics({ topics: [{ topic, numPartitions: 1 }] })
  const resource = { type: ConfigResourceTypes.TOPIC, name: topic }
  const configEntries = [{ name: 'retention.ms', value: '-1' }]
  await admin.alterConfigs({ resources: [{ ...resource, configEntries }] })

  const producer = kafka.producer({ idempotent: true })
  await producer.connect()
  for (const [second, codec] of codecs.entries()) {
    const value = 'letter '.repeat(100)
    const message = { key: codec, value, headers: { from: 'K.' }, timestamp: `${1000 * (second + 1)}` }
    await producer.send({ topic, compression: CompressionTypes[codec], messages: [message] })
  }
  await producer.disconnect()

  console.log('listed:', (await admin.listTopics()).includes(topic))
  const { topics } = await admin.fetchTopicMetadata({ topics: [topic] })
  console.log('described:', topics[0].partitions)
  // Kafka acknowledges a config change before the broker has applied it.
  let retention
  do {
    const { resources } = await admin.describeConfigs({ resources: [{ ...resource, configNames: ['retention.ms'] }] })
    retention = resources[0].configEntries[0]
  } while (retention.configValue === '604800000')
  console.log('configured:', retention.configValue)

  // Manual assignment is skipped because kafkajs consumes only in groups.
  console.log('at 2 s:', await admin.fetchTopicOffsetsByTimestamp(topic, 2000))

  console.log('by group:')
  await read(topic, topic)
  console.log('committed:', (await admin.fetchOffsets({ groupId: topic, topics: [topic] }))[0].partitions)

  console.log('by pattern:')
  await read(`${topic}-pattern`, new RegExp(`^${topic}$`))

  console.log('in transactions:')
  const writer = kafka.producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1 })
  await writer.connect()
  for (const decide of ['abort', 'commit']) {
    const transaction = await writer.transaction()
    await transaction.send({ topic, messages: [{ key: decide, value: decide, headers: { from: 'K.' }, timestamp: '3000' }] })
    const partitions = [{ partition: 0, offset: '1' }]
    await transaction.sendOffsets({ consumerGroupId: topic, topics: [{ topic, partitions }] })
    await transaction[decide]()
  }
  await writer.disconnect()
  // Kafka acknowledges the commit before it writes the markers, and kafkajs does not request stable offsets.
  let committed
  do {
    committed = (await admin.fetchOffsets({ groupId: topic, topics: [topic] }))[0].partitions
  } while (committed[0].offset === `${codecs.length}`)
  console.log('committed:', committed)
  // The group has two records left: the second one produced, and the one from the committed transaction.
  await read(topic, topic)

  await admin.deleteTopics({ topics: [topic] })
  await admin.disconnect()
  console.log('deleted')
}

main()
