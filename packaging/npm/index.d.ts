/// <reference lib="esnext.disposable" />

/** Topic configs and an optional partition count, such as `{ partitions: 3, "cleanup.policy": "compact" }`. */
export type TopicOptions = Readonly<{ partitions?: number } & Record<string, string | number | boolean>>;

export interface BrokerOptions {
  /** The topics to create, as names or as an object from name to partition count or options. */
  topics?: readonly string[] | Readonly<Record<string, number | TopicOptions>>;
  /** Broker configs, such as `{ "auto.create.topics.enable": false }`. */
  config?: Readonly<Record<string, string | number | boolean>>;
  /** The startup timeout in milliseconds. The default is 60,000. */
  timeoutMs?: number;
}

/** The requests that a fault affects, and its effect. */
export interface FaultRule {
  /** The name of a Kafka API, such as `"Produce"`. */
  api: string;
  /** `"disconnect"` closes the connection before the request is processed, and `"drop_response"` after. */
  action: "delay" | "disconnect" | "drop_response" | "error";
  /** Matches only requests that contain this topic. */
  topic?: string;
  /** Matches only requests with this client ID. */
  clientId?: string;
  /** The number of requests, or null for all until the rule is removed. The default is 1. */
  count?: number | null;
  /** The duration of the action `"delay"`. */
  delayMs?: number;
  /** The code of the action `"error"`, such as `"NOT_ENOUGH_REPLICAS"`. */
  error?: string;
}

/** A fault rule of a running broker. Disposing it removes the rule. */
export interface Fault extends AsyncDisposable {
  /** Returns the number of requests that the rule has affected. It remains available after `remove()`. */
  matches(): Promise<number>;
  /** Removes the rule. Further calls have no effect. */
  remove(): Promise<void>;
}

/** A running broker. It runs until it is stopped or this process exits, and does not keep the event loop alive. */
export interface Broker extends AsyncDisposable {
  /** The bootstrap address for clients, as `host:port`. */
  readonly bootstrapServers: string;
  /** The address of each listener, by listener name. */
  readonly listeners: Readonly<Record<string, string>>;
  /** The URL of the web console and `/metrics`, or null if HTTP is disabled. */
  readonly httpUrl: string | null;
  /** The URL of the schema registry, or null if it is disabled. */
  readonly schemaRegistryUrl: string | null;
  readonly clusterId: string;
  /** The log directory. It is deleted when the broker stops. */
  readonly dataDir: string;
  readonly pid: number;
  /** Makes the next matching requests slow or fail. Rejects if the rule is invalid. */
  addFault(rule: FaultRule): Promise<Fault>;
  /** Returns the broker's log so far. It remains available after `stop()`. */
  logs(): string;
  /** Shuts the broker down and deletes its data. Further calls have no effect. */
  stop(): Promise<void>;
}

/**
 * Starts a broker with free ports and temporary data, and resolves when it serves clients.
 *
 * Rejects if a topic or config is invalid, or if the startup times out. The error message includes the broker's log.
 */
export function startBroker(options?: BrokerOptions): Promise<Broker>;

/** The path of the bundled `barnabas` executable for this platform. */
export const binaryPath: string;
