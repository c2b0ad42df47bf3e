// Client for the HTTP API of the node that serves the console. `get` retries transient errors; `post` never retries.

import { sleep, whenVisible } from "./polling.js";

const RETRY_BACKOFF_MS = 1000;

// These statuses are transient, for example during a restart. Status 0 stands for a network error.
const RETRIABLE_STATUSES = [0, 429, 502, 503];

// The last error message of each request that is being retried.
const retrying = new Map();

export class ApiError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

async function parseResponse(response) {
  if (response.ok) return response.json();
  const body = await response.json().catch(() => ({}));
  throw new ApiError(response.status, body.error ?? `the node returned HTTP status ${response.status}`);
}

async function send(path, options) {
  try {
    return await fetch(`api/${path}`, options);
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new ApiError(0, "the node is unreachable");
  }
}

/** Dispatches "connectionstatus" with the error of the oldest retrying request, or without a detail if there is none. */
function notifyConnectionStatus() {
  const [reason] = retrying.values();
  dispatchEvent(new CustomEvent("connectionstatus", { detail: reason }));
}

/** Returns the parsed response. `path` has no leading slash, so that a reverse proxy can add a path prefix. */
export async function get(path, query = {}, signal = undefined) {
  const params = Object.entries(query).filter(([, value]) => value !== undefined && value !== "" && value !== false);
  const queryString = new URLSearchParams(params).toString();
  const requestId = Symbol(path);
  try {
    for (;;) {
      try {
        return await parseResponse(await send(queryString ? `${path}?${queryString}` : path, { signal }));
      } catch (error) {
        if (!RETRIABLE_STATUSES.includes(error.status)) throw error;
        retrying.set(requestId, error.message);
        notifyConnectionStatus();
      }
      await sleep(RETRY_BACKOFF_MS);
      await whenVisible();
    }
  } finally {
    if (retrying.delete(requestId) && !retrying.size) notifyConnectionStatus();
  }
}

export async function post(path, body = null) {
  const headers = { "Content-Type": "application/json" };
  return parseResponse(await send(path, { method: "POST", headers, body: JSON.stringify(body) }));
}

export async function getBytes(path) {
  const response = await send(path, {});
  return response.ok ? new Uint8Array(await response.arrayBuffer()) : parseResponse(response);
}
