// Records of a topic: the newest, from anywhere on, those that have a text in them, or as they come.

import { bytes, get } from "./api.js";
import { command, h, show, word } from "./dom.js";
import { sleep, visible } from "./every.js";
import { count, fromBase64, fromInput, hex, isLocal, json, number, size, time, zone } from "./text.js";
import { write } from "./write.js";

const PAUSE = 1000;
const LIVE_RECORDS = 200;
const ROWS_MAX = 1000;
const LOOK_TIME = 2000;

// What is larger is fetched when somebody asks for it ...
const FETCHED = 256_000;
// ... and what is larger than this is kept as a file: it would hold up the browser.
const SHOWN = 2_000_000;

function line(part) {
  if (part === null) return h("span", { class: "quiet" }, "null");
  if (part.size === 0) return h("span", { class: "quiet" }, "empty");
  if (part.decoded) return line(part.decoded);
  return part.text === undefined ? hex(fromBase64(part.base64).subarray(0, 16)).slice(8) : part.text.slice(0, 300);
}

function content(raw) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(raw);
    return json(text) ?? text;
  } catch {
    return hex(raw.subarray(0, 64_000));
  }
}

function part(label, given, path) {
  if (given === null) return h("p", {}, label, " ", h("span", { class: "quiet" }, "null"));
  if (given.decoded) return part(`${label}, by its schema`, given.decoded, path && `${path}.json`);
  const text = h("pre", {});
  const begin = given.text === undefined ? fromBase64(given.base64) : new TextEncoder().encode(given.text);
  text.append(content(begin));
  const whole = async (event) => {
    if (event) event.target.disabled = true;
    text.replaceChildren(content(await bytes(path)));
  };
  if (given.cut && path && given.size <= FETCHED) whole().catch((failure) => text.append(`\n${failure.message}`));
  return [
    h("div", {}, label, " ", h("span", { class: "quiet" }, size(given.size)), " ",
      given.cut && path && given.size > FETCHED && given.size <= SHOWN ? [h("button", { class: "link", onclick: whole }, "show all of it"), " "] : null,
      path && given.size > 0 ? h("a", { href: `api/${path}`, download: "" }, "download") : null),
    given.unreadable ? h("p", { class: "wrong" }, `It has a schema by which it cannot be read. ${given.unreadable}`) : null,
    text,
  ];
}

/** A record with all that is in it, as a template for another one. */
async function whole(path, record) {
  const filled = async (name) => {
    const given = record[name];
    if (!given?.cut) return given;
    const raw = await bytes(`${path}/${name}`);
    try {
      return { text: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(raw) };
    } catch {
      return { base64: raw.toBase64() };
    }
  };
  return { ...record, key: await filled("key"), value: await filled("value") };
}

function details(topic, record, again) {
  const path = `topics/${encodeURIComponent(topic)}/records/${record.partition}/${record.offset}`;
  return h("tr", { class: "whole" }, h("td", { colspan: 5 },
    record.note ? h("p", { class: "wrong" }, record.note) : null,
    record.headers.map(([name, value]) => part(`Header ${name}`, value)),
    part("Key", record.key, `${path}/key`),
    part("Value", record.value, `${path}/value`),
    // What a list has cut off of a header cannot be had again.
    again && !record.note && !record.headers.some(([, value]) => value?.cut) ? h("button", { onclick: async () => again(await whole(path, record)) }, "Write one like this…") : null));
}

function row(topic, record, again) {
  const element = h("tr", { tabindex: 0, "data-place": `${record.partition}:${record.offset}` },
    h("td", { class: "mono" }, time(record.timestamp)),
    h("td", { class: "number" }, record.partition),
    h("td", { class: "number" }, record.offset),
    h("td", { class: "mono" }, line(record.key)),
    h("td", { class: "mono" }, record.note && record.value === null ? h("span", { class: "wrong" }, record.note) : line(record.value)));
  const open = () => {
    const next = element.nextElementSibling;
    if (next?.classList.contains("whole")) next.remove();
    else element.after(details(topic, record, again));
  };
  element.addEventListener("click", open);
  element.addEventListener("keydown", (event) => event.key === "Enter" && open());
  return element;
}

export async function records({ inner, session, signal, query, failed }, topic) {
  const path = `topics/${encodeURIComponent(topic)}/records`;
  // All of it stays in the address.
  const choice = { from: query.get("from") ?? "end", partition: query.get("partition") ?? "", search: query.get("search") ?? "", live: query.get("live") === "true" };
  const rows = h("tbody", {});
  const status = h("span", { class: "quiet", role: "status" });
  const unserved = h("p", { class: "error", role: "alert" });
  const places = { before: "", after: "" };
  const isDown = () => choice.from !== "end";
  const below = (elements) => rows.append(...elements);

  // Each look ends the one before it: a search, or the live view.
  let current = new AbortController();
  signal.addEventListener("abort", () => current.abort(), { once: true });
  const begin = () => {
    current.abort();
    current = new AbortController();
    if (signal.aborted) current.abort();
    return current.signal;
  };
  const ask = async (query_, mine) => {
    const page = await get(path, { ...query_, search: choice.search }, mine);
    unserved.textContent = page.unserved?.length ? `Nobody leads partition ${page.unserved.join(", ")} now: its records are missing here.` : "";
    return page;
  };

  // A look goes through a part at a time: a search goes on until there is something to show or nothing left, and where
  // records are large some are shown soon.
  const read = async (query_, isBack, put) => {
    const mine = begin();
    const begun = performance.now();
    const isEnough = () => (choice.search ? found >= 50 : found >= 20 || performance.now() - begun > LOOK_TIME);
    let [asked, looked, found] = [query_, 0, 0];
    for (;;) {
      const page = await ask(asked, mine);
      looked += page.looked_at;
      found += page.records.length;
      put(page.records.map((record) => row(topic, record, again)));
      if (isBack || !places.before) places.before = page.before;
      if (!isBack || !places.after) places.after = page.after;
      status.textContent = choice.search ? `${count(found, "record")} found in ${number(looked)}` : "";
      if (page.last || isEnough()) {
        if (isBack) back.disabled = page.last;
        break;
      }
      asked = isBack ? { back: page.before } : { on: page.after };
    }
    if (!rows.hasChildNodes()) rows.append(h("tr", { class: "whole" }, h("td", { colspan: 5 }, "No records here.")));
  };
  const first = async () => {
    rows.replaceChildren();
    Object.assign(places, { before: "", after: "" });
    const start = { from: choice.from, partition: choice.partition };
    await read(start, !isDown(), (elements) => below(isDown() ? elements : elements.reverse()));
  };

  const follow = async () => {
    const mine = begin();
    for (;;) {
      await visible();
      const page = await ask({ newest: places.after, partition: choice.partition, limit: LIVE_RECORDS }, mine);
      places.after = page.after;
      if (page.records.length) rows.querySelector(":scope > .whole:only-child")?.remove();
      if (page.skipped > 0) rows.prepend(h("tr", { class: "whole" }, h("td", { colspan: 5, class: "quiet" }, `${number(page.skipped)} skipped`)));
      rows.prepend(...page.records.map((record) => row(topic, record, again)).reverse());
      while (rows.childElementCount > ROWS_MAX) rows.lastElementChild.remove();
      if (!choice.search) status.textContent = "live";
      await sleep(PAUSE);
    }
  };
  /** Whatever else somebody looks at, a live view goes on behind it. */
  const look = (work) => async (...given) => {
    try {
      await work(...given);
      if (choice.live) await follow();
    } catch (failure) {
      if (failure.name !== "AbortError") failed(failure);
    }
  };

  const older = look(() => read({ back: places.before }, true, (elements) => (isDown() ? rows.prepend(...elements) : below(elements.reverse()))));
  const newer = look(() => read({ on: places.after }, false, (elements) => (isDown() ? below(elements) : rows.prepend(...elements.reverse()))));
  const choose = (given) => {
    Object.assign(choice, given);
    const search = new URLSearchParams(Object.entries(choice).filter(([, value]) => value && value !== "end"));
    history.replaceState(null, "", `${location.hash.split("?")[0]}${search.size ? `?${search}` : ""}`);
    show(equivalent, command(equivalentOf(topic, choice)));
    live.setAttribute("aria-pressed", choice.live);
  };
  const change = look(async (given) => {
    choose(given);
    await first();
  });
  const toggle = look(async () => {
    const wasDown = isDown();
    choose({ live: !choice.live });
    if (!choice.live) {
      begin();
      status.textContent = "";
    } else if (wasDown) {
      // New records are at the end.
      from.value = "end";
      exact.hidden = true;
      choose({ from: "end" });
      await first();
    }
  });

  const from = h("select", { "aria-label": "From" },
    [["end", "Newest"], ["start", "Oldest"], ["offset", "From offset…"], ["time", `From time… (${zone()})`]].map(([value, label]) => h("option", { value }, label)));
  const exact = h("input", { "aria-label": "Where", hidden: true });
  const setExact = () => {
    const isTime = from.value === "time";
    exact.hidden = !isTime && from.value !== "offset";
    exact.type = isTime ? "datetime-local" : "number";
    exact.step = 1;
  };
  from.addEventListener("change", () => {
    setExact();
    if (exact.hidden) change({ from: from.value, live: choice.live && from.value === "end" });
    else exact.focus();
  });
  exact.addEventListener("change", () => exact.value && change({ from: from.value === "time" ? `@${fromInput(exact.value)}` : exact.value, live: false }));
  const isTime = choice.from.startsWith("@");
  from.value = isTime ? "time" : /^\d/.test(choice.from) ? "offset" : choice.from;
  setExact();
  if (!exact.hidden) exact.value = isTime ? time(Number(choice.from.slice(1))).slice(0, 19).replace(" ", "T") : choice.from;
  const back = h("button", { onclick: older }, "Older");
  const put = (like) => write(topic, like, () => newer());
  const again = session.may_change ? put : null;
  const live = h("button", { "aria-pressed": String(choice.live), onclick: toggle }, "Live");
  const equivalent = h("span", {}, command(equivalentOf(topic, choice)));

  show(inner,
    h("div", { class: "row" }, from, exact,
      h("input", { type: "number", min: 0, placeholder: "All partitions", "aria-label": "Partition", value: choice.partition, onchange: (event) => change({ partition: event.target.value }) }),
      h("input", { type: "search", placeholder: "Has the text  /", "aria-label": "Search records", value: choice.search, onchange: (event) => change({ search: event.target.value }) }),
      live, again ? h("button", { onclick: () => put(null) }, "Write…") : null, status, equivalent),
    unserved,
    h("div", { class: "panel table records" }, h("table", {},
      h("thead", {}, h("tr", {}, [[`Time (${zone()})`], ["P.", "number"], ["Offset", "number"], ["Key"], ["Value"]].map(([name, kind]) => h("th", { class: kind }, name)))), rows)),
    h("p", { class: "row" }, back, h("button", { onclick: newer }, "Newer")));
  await look(first)();
}

function equivalentOf(topic, { from, partition, search, live }) {
  const isTime = from.startsWith("@");
  // The page looks for a text back to the beginning, if there is need.
  const newest = search ? "start" : "-50";
  const start = from === "end" ? newest : isTime ? time(Number(from.slice(1))).replace(" ", "T") : from;
  const pattern = search.replace(/[.*+?^${}()|[\]\\]/g, "\\$&");
  return ["barnabas consume", word(topic), `--from ${start}`, isTime && isLocal() && "--zone local", partition && `--partition ${partition}`,
    search && `--grep ${word(pattern)}`, live && "--follow"].filter(Boolean).join(" ");
}
