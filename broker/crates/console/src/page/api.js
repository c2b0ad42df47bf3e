// The API of the node that has this page. Who looks waits while the node is away; what changes something is sent once.

import { sleep, visible } from "./every.js";

const PAUSE = 1000;

// A node that does not answer, waits for another one, or has just started may answer a moment later.
const PASSING = [0, 429, 502, 503];

// Who waits for the node, and why. "away" is said with a reason when the first one does, and without when nobody does.
const waiting = new Map();

export class Failure extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

async function answer(response) {
  if (response.ok) return response.json();
  const said = await response.json().catch(() => ({}));
  throw new Failure(response.status, said.error ?? `the node answers ${response.status}`);
}

async function reach(path, options) {
  try {
    return await fetch(`api/${path}`, options);
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new Failure(0, "the node does not answer");
  }
}

function tell() {
  const [why] = waiting.values();
  dispatchEvent(new CustomEvent("away", { detail: why }));
}

/** `path` has no leading slash, so that it is found below any prefix. */
export async function get(path, query = {}, signal = undefined) {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "" && value !== false);
  const search = new URLSearchParams(given).toString();
  const mine = Symbol(path);
  try {
    for (;;) {
      try {
        return await answer(await reach(search ? `${path}?${search}` : path, { signal }));
      } catch (failure) {
        if (!PASSING.includes(failure.status)) throw failure;
        waiting.set(mine, failure.message);
        tell();
      }
      await sleep(PAUSE);
      await visible();
    }
  } finally {
    if (waiting.delete(mine) && !waiting.size) tell();
  }
}

export async function post(path, body = null) {
  const headers = { "Content-Type": "application/json" };
  return answer(await reach(path, { method: "POST", headers, body: JSON.stringify(body) }));
}

export async function bytes(path) {
  const response = await reach(path, {});
  return response.ok ? new Uint8Array(await response.arrayBuffer()) : answer(response);
}
