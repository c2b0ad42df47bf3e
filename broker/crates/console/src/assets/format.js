// Formatting of numbers, sizes, timestamps, JSON and binary data.

import { h } from "./dom.js";

export const formatNumber = (value) => value.toLocaleString("en-US").replaceAll(",", "\u202f");

export function formatSize(bytes) {
  if (bytes === null || bytes === undefined) return "";
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let unit = 0;
  while (bytes >= 1000 && unit < units.length - 1) {
    bytes /= 1000;
    unit += 1;
  }
  return `${unit === 0 || bytes >= 100 ? Math.round(bytes) : bytes.toFixed(1)} ${units[unit]}`;
}

export const formatCount = (count, singular, plural = `${singular}s`) => `${formatNumber(count)} ${count === 1 ? singular : plural}`;

export const formatDuration = (seconds) => {
  const [unit, length] = [["h", 3600], ["min", 60]].find(([, length]) => seconds >= length) ?? ["s", 1];
  return `${Math.round(seconds / length)} ${unit}`;
};

// One time zone, UTC or local, applies to all displayed and entered times.
const TIME_ZONE_KEY = "zone";
export const isLocalTime = () => localStorage.getItem(TIME_ZONE_KEY) === "local";
export const setLocalTime = (enabled) => localStorage.setItem(TIME_ZONE_KEY, enabled ? "local" : "utc");
export const timeZoneName = () => (isLocalTime() ? Intl.DateTimeFormat().resolvedOptions().timeZone : "UTC");

export function formatTime(milliseconds) {
  if (milliseconds < 0) return "no timestamp";
  const date = new Date(milliseconds);
  if (Number.isNaN(date.getTime())) return `${milliseconds} ms`;
  const shifted = isLocalTime() ? new Date(milliseconds - date.getTimezoneOffset() * 60_000) : date;
  return shifted.toISOString().replace("T", " ").replace("Z", "");
}

/** Converts the value of a datetime-local input, in the selected time zone, to milliseconds since the Unix epoch. */
export const parseTimeInput = (text) => Date.parse(isLocalTime() ? text : `${text}Z`);

const JSON_TOKENS = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s"{}[\],:]+/g;

/**
 * Returns indented and highlighted JSON, or null if `text` is not a JSON object or array.
 * Tokens are copied verbatim, because JavaScript numbers would round large integers.
 */
export function formatJson(text) {
  if (!/^\s*[{[]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const out = document.createDocumentFragment();
  const tokens = text.match(JSON_TOKENS);
  let depth = 0;
  const newline = () => `\n${"  ".repeat(depth)}`;
  tokens.forEach((token, index) => {
    const next = tokens[index + 1];
    if (token === "{" || token === "[") {
      depth += 1;
      out.append(token, next === "}" || next === "]" ? "" : newline());
    } else if (token === "}" || token === "]") {
      depth -= 1;
      out.append(tokens[index - 1] === "{" || tokens[index - 1] === "[" ? "" : newline(), token);
    } else if (token === ",") out.append(token, newline());
    else if (token === ":") out.append(": ");
    else out.append(h("span", { class: token[0] !== '"' ? "literal" : next === ":" ? "name" : "string" }, token));
  });
  return out;
}

/** Returns a hex dump with an offset, 16 bytes and their printable ASCII characters on each line. */
export function hexDump(bytes) {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const row = [...bytes.subarray(offset, offset + 16)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ").padEnd(47);
    const ascii = row.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${offset.toString(16).padStart(6, "0")}  ${hex}  ${ascii}`);
  }
  return lines.join("\n");
}

export const fromBase64 = (text) => Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
