// Runs the schema registry scenario with Confluent's JavaScript serializers.
const { deepStrictEqual } = require('node:assert')
const { createInterface } = require('node:readline')
const { create, createFileRegistry, fromBinary, fromJson } = require('@bufbuild/protobuf')
const { FileDescriptorProtoSchema, FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')
const sr = require('@confluentinc/schemaregistry')
const { Kafka, logLevel } = require('kafkajs')

const [brokers, baseURLs] = process.argv.slice(2).map((list) => list.split(','))
const retry = { retries: 100, maxRetryTime: 1000 }
const kafka = new Kafka({ brokers, retry, logLevel: logLevel.NOTHING })
const { VALUE } = sr.SerdeType

const connect = () =>
  new sr.SchemaRegistryClient({ baseURLs, maxRetries: 5, retriesWaitMs: 50, retriesMaxWaitMs: 200 })

// Returns the descriptor that protoc would generate.
function orderDescriptor(namespace) {
  const file = (name, dependency, field) => ({
    name: `${namespace}/${name.toLowerCase()}.proto`,
    package: namespace,
    syntax: 'proto3',
    dependency,
    messageType: [{ name, field: [{ number: 1, label: 'LABEL_OPTIONAL', jsonName: field.name, ...field }] }],
  })
  const customer = file('Customer', [], { name: 'name', type: 'TYPE_STRING' })
  const typeName = `.${namespace}.Customer`
  const order = file('Order', [customer.name], { name: 'customer', type: 'TYPE_MESSAGE', typeName })
  const files = fromJson(FileDescriptorSetSchema, { file: [customer, order] })
  return createFileRegistry(files).getMessage(`${namespace}.Order`)
}

async function produce(namespace) {
  const registry = connect()
  const register = async (schemaType, name, customer, order) => {
    await registry.register(name, { schemaType, schema: JSON.stringify(customer) })
    const schema = { schemaType, schema: JSON.stringify(order), references: [{ name, subject: name, version: 1 }] }
    await registry.register(`${namespace}-${schemaType.toLowerCase()}-value`, schema)
  }
  const record = (name, field, type) =>
    ({ name: `${namespace}.${name}`, type: 'record', fields: [{ name: field, type }] })
  const name = `${namespace}.Customer`
  await register('AVRO', name, record('Customer', 'name', 'string'), record('Order', 'customer', name))
  await register(
    'JSON',
    `${namespace}.json`,
    { type: 'object', properties: { name: { type: 'string' } } },
    { type: 'object', properties: { customer: { $ref: `${namespace}.json` } } },
  )
  const descriptor = orderDescriptor(namespace)
  const protobuf = new sr.ProtobufSerializer(registry, VALUE, { autoRegisterSchemas: true })
  protobuf.registry.add(descriptor)
  const order = { customer: { name: 'javascript' } }
  const producer = kafka.producer({ retry })
  await producer.connect()
  for (const [suffix, serializer, value] of [
    ['avro', new sr.AvroSerializer(registry, VALUE, { useLatestVersion: true }), order],
    ['json', new sr.JsonSerializer(registry, VALUE, { useLatestVersion: true, validate: true }), order],
    ['protobuf', protobuf, create(descriptor, order)],
  ]) {
    const topic = `${namespace}-${suffix}`
    await producer.send({ topic, messages: [{ value: await serializer.serialize(topic, value) }] })
  }
  await producer.disconnect()
}

async function consume(namespace) {
  const registry = connect()
  for (const [suffix, deserializer] of [
    ['avro', new sr.AvroDeserializer(registry, VALUE, {})],
    ['json', new sr.JsonDeserializer(registry, VALUE, { validate: true })],
    ['protobuf', new sr.ProtobufDeserializer(registry, VALUE, {})],
  ]) {
    const topic = `${namespace}-${suffix}`
    const names = new Set()
    const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100, retry })
    await consumer.connect()
    await consumer.subscribe({ topic, fromBeginning: true })
    await new Promise((resolve, reject) => {
      const read = async ({ value, headers }) => {
        names.add((await deserializer.deserialize(topic, value, headers)).customer.name)
        if (names.size === 4) resolve()
      }
      consumer.run({ eachMessage: ({ message }) => read(message).catch(reject) }).catch(reject)
    })
    await consumer.disconnect()
    console.log(`read ${topic}:`, ...[...names].sort())
  }
}

// Writes a nested message that follows a map, and a value of the Avro schema "bytes".
async function special(descriptor) {
  const file = fromBinary(FileDescriptorProtoSchema, Buffer.from(descriptor, 'base64'))
  const inner = createFileRegistry(file, () => undefined).getMessage('Outer.Inner')
  const producer = kafka.producer({ retry })
  await producer.connect()
  for (const normalizeSchemas of [false, true]) {
    const topic = normalizeSchemas ? 'javascript-normalized' : 'javascript-nested'
    const serializer = new sr.ProtobufSerializer(connect(), VALUE, { autoRegisterSchemas: true, normalizeSchemas })
    serializer.registry.add(inner)
    const value = await serializer.serialize(topic, create(inner, { inner: 7 }))
    const decoded = await new sr.ProtobufDeserializer(connect(), VALUE, {}).deserialize(topic, value)
    deepStrictEqual(decoded.$typeName, 'Outer.Inner')
    await producer.send({ topic, messages: [{ value }] })
  }
  const topic = 'javascript-bytes'
  await connect().register(`${topic}-value`, { schemaType: 'AVRO', schema: '"bytes"' })
  const avro = new sr.AvroSerializer(connect(), VALUE, { useLatestVersion: true })
  await producer.send({ topic, messages: [{ value: await avro.serialize(topic, Buffer.from('hello')) }] })
  await producer.disconnect()
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const [command, argument] = line.split(' ')
    await { produce, consume, special }[command](argument)
    console.log('finished', line)
  }
}

main()
