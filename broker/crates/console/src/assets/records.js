// The record browser: paging from an offset or a timestamp, text search and live tailing.

import { get, getBytes } from "./api.js";
import { commandButton, h, render, shellQuote } from "./dom.js";
import { formatCount, formatJson, formatNumber, formatSize, formatTime, fromBase64, hexDump, isLocalTime, parseTimeInput, timeZoneName } from "./format.js";
import { sleep, whenVisible } from "./polling.js";
import { openProduceDialog } from "./produce.js";

const LIVE_INTERVAL_MS = 1000;
const LIVE_RECORDS_MAX = 200;
const ROWS_MAX = 1000;
const LOAD_TIME_MAX_MS = 2000;

// A larger key or value is fetched only when the user clicks "Show all".
const AUTO_FETCH_BYTES_MAX = 256_000;
// A larger key or value can only be downloaded, because rendering it would freeze the browser.
const DISPLAY_BYTES_MAX = 2_000_000;

/** Returns a one-line preview of a payload, which is a key, a value or a header value. */
function payloadPreview(payload) {
  if (payload === null) return h("span", { class: "muted" }, "null");
  if (payload.size === 0) return h("span", { class: "muted" }, "empty");
  if (payload.decoded) return payloadPreview(payload.decoded);
  return payload.text === undefined ? hexDump(fromBase64(payload.base64).subarray(0, 16)).slice(8) : payload.text.slice(0, 300);
}

function formatBytes(raw) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(raw);
    return formatJson(text) ?? text;
  } catch {
    return hexDump(raw.subarray(0, 64_000));
  }
}

/** `path` is the API path of the complete payload. Headers have none. */
function payloadDetails(label, payload, path) {
  if (payload === null) return h("p", {}, label, " ", h("span", { class: "muted" }, "null"));
  if (payload.decoded) return payloadDetails(`${label} (decoded with its schema)`, payload.decoded, path && `${path}.json`);
  const content = h("pre", {});
  const prefix = payload.text === undefined ? fromBase64(payload.base64) : new TextEncoder().encode(payload.text);
  content.append(formatBytes(prefix));
  const showAll = async (event) => {
    if (event) event.target.disabled = true;
    content.replaceChildren(formatBytes(await getBytes(path)));
  };
  if (payload.truncated && path && payload.size <= AUTO_FETCH_BYTES_MAX) showAll().catch((error) => content.append(`\n${error.message}`));
  return [
    h("div", {}, label, " ", h("span", { class: "muted" }, formatSize(payload.size)), " ",
      payload.truncated && path && payload.size > AUTO_FETCH_BYTES_MAX && payload.size <= DISPLAY_BYTES_MAX ? [h("button", { class: "link", onclick: showAll }, "Show all"), " "] : null,
      path && payload.size > 0 ? h("a", { href: `api/${path}`, download: "" }, "Download") : null),
    payload.decode_error ? h("p", { class: "critical" }, `Failed to decode the data with its schema: ${payload.decode_error}`) : null,
    content,
  ];
}

/** Returns the record with its complete key and value, for use as a template in the produce dialog. */
async function fetchFullRecord(path, record) {
  const fullPayload = async (name) => {
    const payload = record[name];
    if (!payload?.truncated) return payload;
    const raw = await getBytes(`${path}/${name}`);
    try {
      return { text: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(raw) };
    } catch {
      return { base64: raw.toBase64() };
    }
  };
  return { ...record, key: await fullPayload("key"), value: await fullPayload("value") };
}

function detailsRow(topic, record, produceCopy) {
  const path = `topics/${encodeURIComponent(topic)}/records/${record.partition}/${record.offset}`;
  return h("tr", { class: "details" }, h("td", { colspan: 5 },
    record.note ? h("p", { class: "critical" }, record.note) : null,
    record.headers.map(([name, value]) => payloadDetails(`Header ${name}`, value)),
    payloadDetails("Key", record.key, `${path}/key`),
    payloadDetails("Value", record.value, `${path}/value`),
    // The API cannot return the rest of a truncated header, so such a record cannot be copied.
    produceCopy && !record.note && !record.headers.some(([, value]) => value?.truncated) ? h("button", { onclick: async () => produceCopy(await fetchFullRecord(path, record)) }, "Produce a copy…") : null));
}

function recordRow(topic, record, produceCopy) {
  const element = h("tr", { tabindex: 0, "data-position": `${record.partition}:${record.offset}` },
    h("td", { class: "mono" }, formatTime(record.timestamp)),
    h("td", { class: "number" }, record.partition),
    h("td", { class: "number" }, record.offset),
    h("td", { class: "mono" }, payloadPreview(record.key)),
    h("td", { class: "mono" }, record.note && record.value === null ? h("span", { class: "critical" }, record.note) : payloadPreview(record.value)));
  const toggleDetails = () => {
    const next = element.nextElementSibling;
    if (next?.classList.contains("details")) next.remove();
    else element.after(detailsRow(topic, record, produceCopy));
  };
  element.addEventListener("click", toggleDetails);
  element.addEventListener("keydown", (event) => event.key === "Enter" && toggleDetails());
  return element;
}

export async function recordsTab({ container, session, signal, query, onError }, topic) {
  const path = `topics/${encodeURIComponent(topic)}/records`;
  // The filter is mirrored in the URL, so that it survives a reload and can be shared.
  const filter = { from: query.get("from") ?? "end", partition: query.get("partition") ?? "", search: query.get("search") ?? "", live: query.get("live") === "true" };
  const rows = h("tbody", {});
  const status = h("span", { class: "muted", role: "status" });
  const leaderlessWarning = h("p", { class: "error", role: "alert" });
  const cursors = { before: "", after: "" };
  const isOldestFirst = () => filter.from !== "end";
  const appendRows = (elements) => rows.append(...elements);

  // Only one load runs at a time. Starting one aborts the previous search or live tail.
  let loadController = new AbortController();
  signal.addEventListener("abort", () => loadController.abort(), { once: true });
  const startLoad = () => {
    loadController.abort();
    loadController = new AbortController();
    if (signal.aborted) loadController.abort();
    return loadController.signal;
  };
  const fetchPage = async (params, loadSignal) => {
    const page = await get(path, { ...params, search: filter.search }, loadSignal);
    leaderlessWarning.textContent = page.leaderless?.length ? `Records from partitions without a leader are not shown: ${page.leaderless.join(", ")}` : "";
    return page;
  };

  // Each request scans a limited amount of data, so a load can take several requests. A search continues until it has
  // enough matches or reaches the end. Other loads also have a time limit, because large records make requests slow.
  const load = async (firstParams, isBackward, insertRows) => {
    const loadSignal = startLoad();
    const startTime = performance.now();
    const hasEnough = () => (filter.search ? found >= 50 : found >= 20 || performance.now() - startTime > LOAD_TIME_MAX_MS);
    let [params, scanned, found] = [firstParams, 0, 0];
    for (;;) {
      const page = await fetchPage(params, loadSignal);
      scanned += page.scanned;
      found += page.records.length;
      insertRows(page.records.map((record) => recordRow(topic, record, produceCopy)));
      if (isBackward || !cursors.before) cursors.before = page.before;
      if (!isBackward || !cursors.after) cursors.after = page.after;
      status.textContent = filter.search ? `${formatCount(found, "record")} found, ${formatNumber(scanned)} scanned` : "";
      if (page.last || hasEnough()) {
        if (isBackward) olderButton.disabled = page.last;
        break;
      }
      params = isBackward ? { backward: page.before } : { forward: page.after };
    }
    if (!rows.hasChildNodes()) rows.append(h("tr", { class: "details" }, h("td", { colspan: 5 }, "No records found.")));
  };
  const loadFirstPage = async () => {
    rows.replaceChildren();
    Object.assign(cursors, { before: "", after: "" });
    const start = { from: filter.from, partition: filter.partition };
    await load(start, !isOldestFirst(), (elements) => appendRows(isOldestFirst() ? elements : elements.reverse()));
  };

  const tail = async () => {
    const loadSignal = startLoad();
    for (;;) {
      await whenVisible();
      const page = await fetchPage({ newest: cursors.after, partition: filter.partition, limit: LIVE_RECORDS_MAX }, loadSignal);
      cursors.after = page.after;
      if (page.records.length) rows.querySelector(":scope > .details:only-child")?.remove();
      if (page.skipped > 0) rows.prepend(h("tr", { class: "details" }, h("td", { colspan: 5, class: "muted" }, `${formatNumber(page.skipped)} skipped`)));
      rows.prepend(...page.records.map((record) => recordRow(topic, record, produceCopy)).reverse());
      while (rows.childElementCount > ROWS_MAX) rows.lastElementChild.remove();
      if (!filter.search) status.textContent = "live";
      await sleep(LIVE_INTERVAL_MS);
    }
  };
  /** Wraps a user action so that its errors are reported and the live tail, if enabled, resumes afterwards. */
  const userAction = (action) => async (...args) => {
    try {
      await action(...args);
      if (filter.live) await tail();
    } catch (error) {
      if (error.name !== "AbortError") onError(error);
    }
  };

  const loadOlder = userAction(() => load({ backward: cursors.before }, true, (elements) => (isOldestFirst() ? rows.prepend(...elements) : appendRows(elements.reverse()))));
  const loadNewer = userAction(() => load({ forward: cursors.after }, false, (elements) => (isOldestFirst() ? appendRows(elements) : rows.prepend(...elements.reverse()))));
  const setFilter = (changes) => {
    Object.assign(filter, changes);
    const params = new URLSearchParams(Object.entries(filter).filter(([, value]) => value && value !== "end"));
    history.replaceState(null, "", `${location.hash.split("?")[0]}${params.size ? `?${params}` : ""}`);
    render(commandPreview, commandButton(consumeCommand(topic, filter)));
    liveButton.setAttribute("aria-pressed", filter.live);
  };
  const applyFilter = userAction(async (changes) => {
    setFilter(changes);
    await loadFirstPage();
  });
  const toggleLive = userAction(async () => {
    const wasOldestFirst = isOldestFirst();
    setFilter({ live: !filter.live });
    if (!filter.live) {
      startLoad();
      status.textContent = "";
    } else if (wasOldestFirst) {
      // The live tail starts at the end of the log.
      fromSelect.value = "end";
      positionInput.hidden = true;
      setFilter({ from: "end" });
      await loadFirstPage();
    }
  });

  const fromSelect = h("select", { "aria-label": "Start from" },
    [["end", "Newest"], ["start", "Oldest"], ["offset", "From offset…"], ["time", `From timestamp… (${timeZoneName()})`]].map(([value, label]) => h("option", { value }, label)));
  const positionInput = h("input", { "aria-label": "Offset or timestamp", hidden: true });
  const updatePositionInput = () => {
    const isTime = fromSelect.value === "time";
    positionInput.hidden = !isTime && fromSelect.value !== "offset";
    positionInput.type = isTime ? "datetime-local" : "number";
    positionInput.step = 1;
  };
  fromSelect.addEventListener("change", () => {
    updatePositionInput();
    if (positionInput.hidden) applyFilter({ from: fromSelect.value, live: filter.live && fromSelect.value === "end" });
    else positionInput.focus();
  });
  positionInput.addEventListener("change", () => positionInput.value && applyFilter({ from: fromSelect.value === "time" ? `@${parseTimeInput(positionInput.value)}` : positionInput.value, live: false }));
  const isTime = filter.from.startsWith("@");
  fromSelect.value = isTime ? "time" : /^\d/.test(filter.from) ? "offset" : filter.from;
  updatePositionInput();
  if (!positionInput.hidden) positionInput.value = isTime ? formatTime(Number(filter.from.slice(1))).slice(0, 19).replace(" ", "T") : filter.from;
  const olderButton = h("button", { onclick: loadOlder }, "Older");
  const produce = (template) => openProduceDialog(topic, template, () => loadNewer());
  const produceCopy = session.writable ? produce : null;
  const liveButton = h("button", { "aria-pressed": String(filter.live), onclick: toggleLive }, "Live");
  const commandPreview = h("span", {}, commandButton(consumeCommand(topic, filter)));

  render(container,
    h("div", { class: "row" }, fromSelect, positionInput,
      h("input", { type: "number", min: 0, placeholder: "All partitions", "aria-label": "Partition", value: filter.partition, onchange: (event) => applyFilter({ partition: event.target.value }) }),
      h("input", { type: "search", placeholder: "Search  /", "aria-label": "Search records", value: filter.search, onchange: (event) => applyFilter({ search: event.target.value }) }),
      liveButton, produceCopy ? h("button", { onclick: () => produce(null) }, "Produce…") : null, status, commandPreview),
    leaderlessWarning,
    h("div", { class: "panel table records" }, h("table", {},
      h("thead", {}, h("tr", {}, [[`Timestamp (${timeZoneName()})`], ["Partition", "number"], ["Offset", "number"], ["Key"], ["Value"]].map(([label, className]) => h("th", { class: className }, label)))), rows)),
    h("p", { class: "row" }, olderButton, h("button", { onclick: loadNewer }, "Newer")));
  await userAction(loadFirstPage)();
}

function consumeCommand(topic, { from, partition, search, live }) {
  const isTime = from.startsWith("@");
  // A search in the console can scan back to the start of the log, so the equivalent command starts there.
  const newest = search ? "start" : "-50";
  const start = from === "end" ? newest : isTime ? formatTime(Number(from.slice(1))).replace(" ", "T") : from;
  const pattern = search.replace(/[.*+?^${}()|[\]\\]/g, "\\$&");
  return ["barnabas consume", shellQuote(topic), `--from ${start}`, isTime && isLocalTime() && "--zone local", partition && `--partition ${partition}`,
    search && `--grep ${shellQuote(pattern)}`, live && "--follow"].filter(Boolean).join(" ");
}
