// Tests of the installed npm package and its types, with KafkaJS as the client.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdtempSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { binaryPath, startBroker } from "barnabas-broker";
import kafkajs from "kafkajs";

test("a group consumes a record", async () => {
  await using broker = await startBroker({ topics: { orders: 3 } });
  const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrapServers], logLevel: kafkajs.logLevel.ERROR });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "one book", partition: 2 }] });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  const received = await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async ({ partition, message }) => resolve(`${partition} ${message.value}`) }).catch(reject);
  });
  await consumer.disconnect();
  assert.equal(received, "2 one book");
});

test("the config applies, and the command and the HTTP listener work", async () => {
  await using broker = await startBroker({ topics: ["orders"], config: { "num.partitions": 4 } });
  const list = ["topic", "list", "--json", "-b", broker.bootstrapServers];
  for (const command of ["node_modules/.bin/barnabas", binaryPath]) {
    assert.match(execFileSync(command, list, { encoding: "utf8" }), /"name": "orders",\s+"partitions": 4/);
  }
  assert.equal((await fetch(`${broker.httpUrl}/readyz`)).status, 200);
  assert.deepEqual(await (await fetch(`${broker.schemaRegistryUrl}/subjects`)).json(), []);
  assert.match(broker.logs(), /Ready in/);
});

test("topics have configs", async () => {
  const topics = { users: { partitions: 2, "cleanup.policy": "compact" }, logs: { "retention.ms": 5000 } };
  await using broker = await startBroker({ topics });
  const run = (line: string) => String(execFileSync(binaryPath, [...line.split(" "), "-b", broker.bootstrapServers]));
  assert.match(run("topic list --json"), /"name": "users",\s+"partitions": 2/);
  assert.match(run("config get --topic users"), /cleanup.policy +compact/);
  assert.match(run("config get --topic logs"), /retention.ms +5000/);
});

test("stop removes the process and the data", async () => {
  const broker = await startBroker();
  assert.ok(existsSync(broker.dataDir));
  await broker.stop();
  assert.ok(!existsSync(dirname(broker.dataDir)));
  assert.throws(() => process.kill(broker.pid, 0), { code: "ESRCH" });
  assert.match(broker.logs(), /Shut down/);
  await broker.stop();
});

test("bad options are rejected with errors that name them", async () => {
  await assert.rejects(startBroker({ config: { "num.partitions": "many" } }), /num.partitions=many/);
  await assert.rejects(startBroker({ config: { "num.partitons": 3 } }), /did you mean num.partitions/);
  await assert.rejects(startBroker({ topics: ["a/b"] }), /cannot create topic 'a\/b'/);
  // @ts-expect-error: the types reject a string too.
  await assert.rejects(startBroker({ topics: "orders" }), /not a string/);
  // @ts-expect-error: the types reject an unknown option too.
  await assert.rejects(startBroker({ topic: ["orders"] }), /Unknown option 'topic'/);
});

for (const [name, ending, signal] of [
  ["exits without stopping the broker", "", null],
  ["is killed", "process.kill(process.pid, 9)", "SIGKILL"],
] as const) {
  test(`the data is removed when a CommonJS program ${name}`, async () => {
    const program = `require("barnabas-broker").startBroker().then((broker) => { console.log(broker.dataDir); ${ending} })`;
    const result = spawnSync(process.execPath, ["-e", program], { encoding: "utf8" });
    assert.equal(result.signal, signal);
    assert.match(result.stdout, /barnabas-dev-/);
    while (existsSync(dirname(result.stdout.trim()))) await sleep(10);
  });
}

/** Evaluates an expression in a Node.js process that reports another platform. */
function evaluateOn(os: string, cpu: string, cwd: string, expression: string) {
  const setup = `Object.defineProperties(process, { platform: { value: "${os}" }, arch: { value: "${cpu}" } })`;
  return spawnSync(process.execPath, ["-p", `${setup}; ${expression}`], { cwd, encoding: "utf8" });
}

for (const [cpu, target] of [["arm64", "aarch64-apple-darwin"], ["x64", "x86_64-apple-darwin"]]) {
  test(`the lock file from Linux installs the binary for ${target}`, () => {
    const cwd = mkdtempSync("clone-");
    for (const name of ["package.json", "package-lock.json", "dist"]) cpSync(name, join(cwd, name), { recursive: true });
    execFileSync("npm", ["ci", "--no-audit", "--os=darwin", `--cpu=${cpu}`], { cwd });
    const binary = evaluateOn("darwin", cpu, cwd, 'require("barnabas-broker").binaryPath').stdout.trim();
    assert.ok(binary.includes(cwd), binary);
    assert.equal(execFileSync(binary, { encoding: "utf8" }), `${target}\n`);
  });
}

test("an unsupported platform is named in the error", () => {
  const { stderr } = evaluateOn("win32", "x64", ".", 'require("barnabas-broker").startBroker()');
  assert.match(stderr, /no binary for win32-x64; .*darwin-arm64, darwin-x64, linux-arm64, linux-x64/);
});

test("a fault rule fails a write until it is removed", async () => {
  await using broker = await startBroker({ topics: ["orders"] });
  const options = { clientId: "shop", brokers: [broker.bootstrapServers], logLevel: kafkajs.logLevel.NOTHING };
  const producer = new kafkajs.Kafka(options).producer();
  await producer.connect();
  const send = () => producer.send({ topic: "orders", messages: [{ value: "one book" }] });
  const error = "POLICY_VIOLATION";
  const fault = await broker.addFault({ api: "Produce", clientId: "shop", action: "error", error, count: null });
  assert.equal(await fault.matches(), 0);
  await assert.rejects(send, /policy/);
  await fault.remove();
  await send();
  await producer.disconnect();
  assert.equal(await fault.matches(), 1);
  await assert.rejects(broker.addFault({ api: "Produse", action: "disconnect" }), /did you mean Produce/);
});
