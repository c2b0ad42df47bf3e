// Runs Barnabas, a Kafka-compatible broker, for the tests of an application. index.d.ts documents the API.
"use strict";

const { spawn } = require("node:child_process");
const { randomUUID } = require("node:crypto");
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const path = require("node:path");
// Unlike the global functions, these are not replaced by the fake timers of Jest.
const { clearTimeout, setTimeout } = require("node:timers");

/** @import * as Declared from "./index.js" */

const PLATFORM = `${process.platform}-${process.arch}`;
const binaryPath = path.join(__dirname, "bin", PLATFORM, "barnabas");
const STOP_TIMEOUT_MS = 10_000;

/** @type {typeof Declared.startBroker} */
async function startBroker({ topics = [], config = {}, timeoutMs = 60_000, ...unknown } = {}) {
  const [unknownOption] = Object.keys(unknown);
  if (unknownOption) throw new TypeError(`Unknown option '${unknownOption}'; use topics, config or timeoutMs`);
  const args = commandLine(topics, config);
  if (!fs.existsSync(binaryPath)) {
    const bundled = fs.readdirSync(path.join(__dirname, "bin")).join(", ");
    throw new Error(`This package has no binary for ${PLATFORM}; use one of these platforms: ${bundled}`);
  }
  const log = openLog();
  const child = spawn(binaryPath, args, { stdio: ["ignore", "pipe", log.descriptor] });
  const closed = new Promise((resolve) => child.once("close", resolve)).then(log.close);

  async function stop() {
    child.ref();
    child.kill("SIGTERM");
    const timer = setTimeout(() => child.kill("SIGKILL"), STOP_TIMEOUT_MS);
    await closed;
    clearTimeout(timer);
  }

  let ready;
  try {
    ready = JSON.parse(await readReadyLine(child, timeoutMs));
  } catch (error) {
    await stop();
    // The binary exists, so the missing file is its dynamic loader.
    const details = error.code === "ENOENT" ? "The binary needs glibc; use a system such as Debian" : log.read();
    throw new Error(`${error.message}:\n${details}`, { cause: error });
  }
  child.stdout?.destroy();
  child.unref();
  return {
    bootstrapServers: ready.bootstrap_servers,
    listeners: ready.listeners,
    httpUrl: ready.http_url,
    schemaRegistryUrl: ready.schema_registry_url,
    clusterId: ready.cluster_id,
    dataDir: ready.data_dir,
    pid: ready.pid,
    addFault: (rule) => addFault(ready.http_url, rule),
    logs: log.read,
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

/**
 * @param {string | null} httpUrl
 * @param {Declared.FaultRule} rule
 * @returns {Promise<Declared.Fault>}
 */
async function addFault(httpUrl, { clientId, delayMs, ...rule }) {
  if (!httpUrl) throw new Error("Fault rules need an HTTP listener; remove barnabas.http.listeners from the config");
  const url = `${httpUrl}/api/faults`;
  const { id } = await callApi(url, { client_id: clientId, delay_ms: delayMs, ...rule });
  /** @type {Promise<{ matches: number }> | undefined} */
  let removed;
  async function matches() {
    if (removed) return (await removed).matches;
    const { faults } = await callApi(url);
    return faults.find((/** @type {{ id: number }} */ fault) => fault.id === id).matches;
  }
  async function remove() {
    removed ??= callApi(`${url}/delete`, { id });
    await removed;
  }
  return { matches, remove, [Symbol.asyncDispose]: remove };
}

/**
 * @param {string} url
 * @param {object} [body]
 */
async function callApi(url, body) {
  const headers = { "Content-Type": "application/json" };
  const response = await fetch(url, body && { method: "POST", headers, body: JSON.stringify(body) });
  const result = JSON.parse(await response.text());
  if (!response.ok) throw new Error(result.error);
  return result;
}

/**
 * @param {NonNullable<Declared.BrokerOptions["topics"]>} topics
 * @param {object} config
 */
function commandLine(topics, config) {
  if (typeof topics === "string") {
    throw new TypeError(`topics must be an array or an object, not a string; use topics: ["${topics}"]`);
  }
  const specs = Array.isArray(topics) ? topics : Object.entries(topics).map(topicArgument);
  return ["dev", ...specs.map((spec) => `--topic=${spec}`), ...pairs(config).map((pair) => `--override=${pair}`)];
}

/** @param {[string, number | Declared.TopicOptions]} entry */
function topicArgument([name, options]) {
  if (typeof options !== "object") return `${name}:${options}`;
  const { partitions, ...config } = options;
  return [name, ...(partitions === undefined ? [] : [partitions]), ...pairs(config)].join(":");
}

/** @param {object} config */
function pairs(config) {
  return Object.entries(config).map(([key, value]) => `${key}=${value}`);
}

// Opens an unlinked file for the broker's log. A pipe would block the broker while the event loop is busy.
function openLog() {
  const file = path.join(tmpdir(), `barnabas-log-${randomUUID()}`);
  const descriptor = fs.openSync(file, "ax+", 0o600);
  fs.unlinkSync(file);
  /** @type {string | undefined} */
  let finalText;
  function read() {
    if (finalText !== undefined) return finalText;
    const buffer = Buffer.alloc(fs.fstatSync(descriptor).size);
    return buffer.toString("utf8", 0, fs.readSync(descriptor, buffer, 0, buffer.length, 0));
  }
  function close() {
    finalText = read();
    fs.closeSync(descriptor);
  }
  return { descriptor, read, close };
}

/**
 * @param {import("node:child_process").ChildProcess} child
 * @param {number} timeoutMs
 * @returns {Promise<string>}
 */
function readReadyLine(child, timeoutMs) {
  /** @type {NodeJS.Timeout | undefined} */
  let timer;
  return new Promise((resolve, reject) => {
    timer = setTimeout(() => reject(new Error(`Barnabas was not ready within timeoutMs=${timeoutMs}`)), timeoutMs);
    child.once("error", reject);
    child.once("close", (code, signal) => {
      reject(new Error(`Barnabas exited with status ${code ?? signal} during startup`));
    });
    let output = "";
    child.stdout?.setEncoding("utf8").on("data", (chunk) => {
      output += chunk;
      if (output.includes("\n")) resolve(output);
    });
  }).finally(() => clearTimeout(timer));
}

module.exports = { binaryPath, startBroker };
