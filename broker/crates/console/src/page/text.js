// Numbers, sizes, times and JSON as text.

import { h } from "./dom.js";

export const number = (value) => value.toLocaleString("en-US").replaceAll(",", "\u202f");

export function size(bytes) {
  if (bytes === null || bytes === undefined) return "";
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let at = 0;
  while (bytes >= 1000 && at < units.length - 1) {
    bytes /= 1000;
    at += 1;
  }
  return `${at === 0 || bytes >= 100 ? Math.round(bytes) : bytes.toFixed(1)} ${units[at]}`;
}

export const count = (number_, one, many = `${one}s`) => `${number(number_)} ${number_ === 1 ? one : many}`;

export const duration = (seconds) => {
  const [unit, length] = [["h", 3600], ["min", 60]].find(([, length]) => seconds >= length) ?? ["s", 1];
  return `${Math.round(seconds / length)} ${unit}`;
};

// One zone for all times, shown and typed, and its name beside them.
const ZONE = "zone";
export const isLocal = () => localStorage.getItem(ZONE) === "local";
export const setLocal = (on) => localStorage.setItem(ZONE, on ? "local" : "utc");
export const zone = () => (isLocal() ? Intl.DateTimeFormat().resolvedOptions().timeZone : "UTC");

export function time(milliseconds) {
  if (milliseconds < 0) return "no time";
  const date = new Date(milliseconds);
  if (Number.isNaN(date.getTime())) return `${milliseconds} ms`;
  const shifted = isLocal() ? new Date(milliseconds - date.getTimezoneOffset() * 60_000) : date;
  return shifted.toISOString().replace("T", " ").replace("Z", "");
}

/** What somebody has typed into a field for date and time, in the zone that is shown. */
export const fromInput = (text) => Date.parse(isLocal() ? text : `${text}Z`);

const TOKENS = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s"{}[\],:]+/g;

/** JSON in lines, or null if it is none. No number goes through JavaScript, which would change long ones. */
export function json(text) {
  if (!/^\s*[{[]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const out = document.createDocumentFragment();
  const tokens = text.match(TOKENS);
  let depth = 0;
  const line = () => `\n${"  ".repeat(depth)}`;
  tokens.forEach((token, at) => {
    const next = tokens[at + 1];
    if (token === "{" || token === "[") {
      depth += 1;
      out.append(token, next === "}" || next === "]" ? "" : line());
    } else if (token === "}" || token === "]") {
      depth -= 1;
      out.append(tokens[at - 1] === "{" || tokens[at - 1] === "[" ? "" : line(), token);
    } else if (token === ",") out.append(token, line());
    else if (token === ":") out.append(": ");
    else out.append(h("span", { class: token[0] !== '"' ? "literal" : next === ":" ? "name" : "string" }, token));
  });
  return out;
}

/** Bytes that are no text: their numbers, sixteen a line, and what is readable of them. */
export function hex(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = [...bytes.subarray(at, at + 16)];
    const numbers = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ").padEnd(47);
    const signs = row.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${numbers}  ${signs}`);
  }
  return lines.join("\n");
}

export const fromBase64 = (text) => Uint8Array.from(atob(text), (sign) => sign.charCodeAt(0));
