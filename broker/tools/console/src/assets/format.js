// Formatting of numbers, sizes, timestamps, JSON and binary data.

import { h } from "./dom.js";

/** The text that stands for an unknown value. The number formatters return it for null and undefined. */
export const NO_VALUE = "–";

/** @type {(format: (value: number) => string) => Formatter} */
const orNoValue = (format) => (value) => (value === null || value === undefined ? NO_VALUE : format(value));

const integerFormat = new Intl.NumberFormat("en-US");
const compactFormat = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {number} value */
const threeDigits = (value) => String(value >= 100 ? Math.round(value) : Number(value.toPrecision(3)));

export const formatNumber = orNoValue((value) => integerFormat.format(value));

/** Formats a number with three significant digits, such as "1.25M". */
export const formatCompact = orNoValue((value) =>
  compactFormat.format(value < 10 ? Math.round(value * 100) / 100 : value),
);

/** Formats a number of bytes in binary units, such as "256 MiB". */
export const formatSize = orNoValue((bytes) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  let unit = 0;
  while (bytes >= 1024 && unit < units.length - 1) {
    bytes /= 1024;
    unit += 1;
  }
  return `${unit === 0 ? Math.round(bytes) : threeDigits(bytes)} ${units[unit]}`;
});

export const formatRate = orNoValue((perSecond) => `${formatCompact(perSecond)}/s`);
export const formatByteRate = orNoValue((bytesPerSecond) => `${formatSize(bytesPerSecond)}/s`);

/** @param {string} text */
export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {Api.PartitionName} name */
export const partitionName = ({ topic, partition }) => `${topic}-${partition}`;

/**
 * @param {number} count
 * @param {string} singular
 */
export const formatCount = (count, singular, plural = `${singular}s`) =>
  `${formatNumber(count)} ${count === 1 ? singular : plural}`;

/** @type {[string, number][]} */
const TIME_UNITS = [
  ["day", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1000],
  ["ms", 1],
];

/**
 * @param {number} count
 * @param {string} unit
 */
const withUnit = (count, unit) => (unit === "day" ? formatCount(count, unit) : `${count} ${unit}`);

/** Formats milliseconds in at most two adjacent units, such as "7 days", "1 h 30 min" or "2.5 s". */
export const formatMillis = orNoValue((milliseconds) => {
  if (milliseconds < 1000) return `${threeDigits(milliseconds)} ms`;
  if (milliseconds < 60_000) return `${threeDigits(milliseconds / 1000)} s`;
  const index = TIME_UNITS.findIndex(([, length]) => milliseconds >= length);
  const [[unit, length], [nextUnit, nextLength]] = TIME_UNITS.slice(index);
  const rest = Math.floor((milliseconds % length) / nextLength);
  return `${withUnit(Math.floor(milliseconds / length), unit)}${rest ? ` ${withUnit(rest, nextUnit)}` : ""}`;
});

/** Formats seconds rounded to the largest unit, such as "3 min". */
export const formatDuration = orNoValue((seconds) => {
  const [unit, length] = TIME_UNITS.slice(0, 3).find(([, length]) => seconds * 1000 >= length) ?? ["s", 1000];
  return withUnit(Math.round((seconds * 1000) / length), unit);
});

// One time zone, UTC or local, applies to all displayed and entered times.
const TIME_ZONE_KEY = "zone";
export const isLocalTime = () => localStorage.getItem(TIME_ZONE_KEY) === "local";

/** @param {boolean} enabled */
export const setLocalTime = (enabled) => localStorage.setItem(TIME_ZONE_KEY, enabled ? "local" : "utc");
export const timeZoneName = () => (isLocalTime() ? Intl.DateTimeFormat().resolvedOptions().timeZone : "UTC");

/** @param {number} milliseconds */
export function formatTime(milliseconds) {
  if (milliseconds < 0) return "no timestamp";
  const date = new Date(milliseconds);
  if (Number.isNaN(date.getTime())) return `${milliseconds} ms`;
  const shifted = isLocalTime() ? new Date(milliseconds - date.getTimezoneOffset() * 60_000) : date;
  return shifted.toISOString().replace("T", " ").replace("Z", "");
}

/**
 * Converts the value of a datetime-local input, in the selected time zone, to milliseconds since the Unix epoch.
 * @param {string} text
 */
export const parseTimeInput = (text) => Date.parse(isLocalTime() ? text : `${text}Z`);

const JSON_TOKENS = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s"{}[\],:]+/g;

/**
 * Returns indented and highlighted JSON, or null if `text` is not a JSON object or array.
 * Tokens are copied verbatim, because JavaScript numbers would round large integers.
 * @param {string} text
 */
export function formatJson(text) {
  if (!/^\s*[{[]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const out = document.createDocumentFragment();
  const tokens = text.match(JSON_TOKENS) ?? [];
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

/**
 * Returns a hex dump with an offset, 16 bytes and their printable ASCII characters on each line.
 * @param {Uint8Array} bytes
 */
export function hexDump(bytes) {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const row = [...bytes.subarray(offset, offset + 16)];
    const hex = row
      .map((byte) => byte.toString(16).padStart(2, "0"))
      .join(" ")
      .padEnd(47);
    const ascii = row.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${offset.toString(16).padStart(6, "0")}  ${hex}  ${ascii}`);
  }
  return lines.join("\n");
}

/** @param {string} text */
export const fromBase64 = (text) => Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
