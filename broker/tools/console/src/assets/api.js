// Client for the HTTP API of the node that serves the console. `get` retries transient errors; `post` never retries.

import { sleep, whenVisible } from "./polling.js";

const RETRY_BACKOFF_MS = 1000;
// The node ends slow requests sooner, so this timeout detects a frozen node or a broken network.
const REQUEST_TIMEOUT_MS = 30_000;
// The displayed data is stale if its refresh takes longer than this.
const REFRESH_LATE_MS = 6000;

// These statuses are transient, for example during a restart. Status 0 stands for a network error.
const RETRIABLE_STATUSES = [0, 429, 502, 503];

/**
 * The requests that are being retried or are late.
 * @type {Map<symbol, {reason: string, loadedAt?: number, signal?: AbortSignal}>}
 */
const delayed = new Map();

/**
 * The URL and time of the last response for each path, by the abort signal of the view that displays it.
 * @type {WeakMap<AbortSignal, Map<string, {url: string, time: number}>>}
 */
const lastLoaded = new WeakMap();

export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @param {object | null} body */
const postOptions = (body) => ({
  method: "POST",
  headers: { "Content-Type": "application/json" },
  body: JSON.stringify(body),
});

/** @param {Response} response */
async function parseResponse(response) {
  if (response.ok) return response.json();
  const body = await response.json().catch(() => ({}));
  throw new ApiError(response.status, body.error ?? `the node returned HTTP status ${response.status}`);
}

/**
 * @param {string} path
 * @param {RequestInit} options
 */
async function send(path, options) {
  try {
    return await fetch(`api/${path}`, options);
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new ApiError(0, "the node is unreachable");
  }
}

/**
 * Returns null if all requests are on time. Otherwise, returns the `reason` for the longest delay, and the time at
 * which the oldest data that awaits a refresh was loaded (`loadedAt`), or Infinity if there is no such data.
 */
export function connectionStatus() {
  const requests = [...delayed.values()].filter(({ signal }) => !signal?.aborted);
  return requests.length
    ? { reason: requests[0].reason, loadedAt: Math.min(...requests.map(({ loadedAt }) => loadedAt ?? Infinity)) }
    : null;
}

/**
 * @param {string} url
 * @param {AbortSignal} [signal]
 * @param {object} [body]
 */
async function getOnce(url, signal, body) {
  const timeout = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
  try {
    return await parseResponse(
      await send(url, {
        ...(body && postOptions(body)),
        signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
      }),
    );
  } catch (error) {
    signal?.throwIfAborted();
    if (timeout.aborted) throw new ApiError(0, `the node did not respond within ${REQUEST_TIMEOUT_MS / 1000} s`);
    throw error instanceof ApiError ? error : new ApiError(0, "the response of the node is incomplete");
  }
}

/**
 * Returns the parsed response. `path` has no leading slash, so that a reverse proxy can add a path prefix.
 * While the request is retried, or a refresh is late, it counts in `connectionStatus` and `onDelay` gets the reason.
 * Every change of that status dispatches the event "connectionstatus".
 * @template {keyof Api.Get} Path
 * @param {Path} path
 * @param {Record<string, Scalar | string[]>} query
 * @param {AbortSignal} [signal]
 * @param {(reason: string) => void} [onDelay]
 * @param {object} [body] The parameters that are too large for a URL. They turn the request into a POST.
 * @returns {Promise<Api.Get[Path]>}
 */
export async function get(path, query = {}, signal = undefined, onDelay = undefined, body = undefined) {
  const params = Object.entries(query)
    .filter(([, value]) => value !== undefined && value !== "" && value !== false)
    .flatMap(([name, value]) => [value].flat().map((element) => [name, String(element)]));
  const url = params.length ? `${path}?${new URLSearchParams(params)}` : path;
  const loaded = (signal && lastLoaded.get(signal)) ?? new Map();
  if (signal) lastLoaded.set(signal, loaded);
  const previous = loaded.get(path);
  const requestId = Symbol(path);
  /** @param {string} reason */
  const reportDelay = (reason) => {
    delayed.set(requestId, { reason, loadedAt: previous?.time, signal });
    onDelay?.(reason);
    dispatchEvent(new Event("connectionstatus"));
  };
  const lateTimer =
    previous?.url === url && !body
      ? setTimeout(reportDelay, REFRESH_LATE_MS, "the node is slow to respond")
      : undefined;
  try {
    for (;;) {
      try {
        const response = await getOnce(url, signal, body);
        loaded.set(path, { url, time: Date.now() });
        return response;
      } catch (error) {
        if (!RETRIABLE_STATUSES.includes(error.status)) throw error;
        clearTimeout(lateTimer);
        reportDelay(error.message);
      }
      await sleep(RETRY_BACKOFF_MS);
      await whenVisible();
    }
  } finally {
    clearTimeout(lateTimer);
    if (delayed.delete(requestId)) dispatchEvent(new Event("connectionstatus"));
  }
}

/**
 * Loads the changes that the user may make to a resource. A topic without a `name` stands for a new topic.
 * @param {Pick<ViewContext, "session" | "signal">} context
 * @param {"cluster" | "topic" | "group"} resource
 * @param {string} [name]
 * @returns {Promise<May>}
 */
export async function permissions({ session, signal }, resource, name) {
  if (!session.writable) return () => false;
  const { operations } = await get("permissions", { resource, name }, signal);
  return (operation) => operations.includes(operation);
}

/**
 * @template {keyof Api.Post} Path
 * @param {Path} path
 * @param {object | null} body
 * @returns {Promise<Api.Post[Path]>}
 */
export async function post(path, body = null) {
  return parseResponse(await send(path, postOptions(body)));
}

/**
 * @param {string} path
 * @returns {Promise<Uint8Array>}
 */
export async function getBytes(path) {
  const response = await send(path, {});
  return response.ok ? new Uint8Array(await response.arrayBuffer()) : parseResponse(response);
}
