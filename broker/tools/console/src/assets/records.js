// The record browser: paging from an offset or a timestamp, searching and live tailing.

import { notice, usageBar } from "./components.js";
import { commandButton, h, render } from "./dom.js";
import { formatCount, formatNumber, timeZoneName } from "./format.js";
import { sleep, whenVisible } from "./polling.js";
import { openProduceDialog } from "./produce.js";
import { recordRow, wideRow } from "./record.js";
import {
  ConditionReports,
  consumeCommand,
  fetchPage,
  hasFilter,
  openExportDialog,
  queryControls,
  readQuery,
} from "./record-query.js";
import { openResendDialog } from "./resend.js";
import { mirrorInUrl } from "./table.js";

const LIVE_INTERVAL_MS = 1000;
const LIVE_RECORDS_MAX = 200;
const LIVE_ROWS_MAX = 1000;

// A load ends once it has found this many records, which can take several requests.
const LOAD_RECORDS_MIN = 20;
const SEARCH_RECORDS_MIN = 50;
// A load without a filter also has a time limit, because large records make requests slow.
const LOAD_TIME_MAX_MS = 2000;

const columns = () => [
  [`Timestamp (${timeZoneName()})`],
  ["Partition", "number"],
  ["Offset", "number"],
  ["Key"],
  ["Value"],
];

/** The results of one query. Changing the query stops this object and creates another. */
class RecordList {
  element = h("tbody", {});
  /**
   * The cursors of the previous and the next page. They are null until the first page has arrived.
   * @type {string | null}
   */
  before = null;
  /** @type {string | null} */
  after = null;
  found = 0;
  scanned = 0;
  /** The number of offsets that are left to search. */
  remaining = 0;
  /** @type {Api.RecordPage["open_transactions"]} */
  openTransactions = [];
  /** The number of records that live mode did not read. */
  skipped = 0;
  /** Whether live mode has removed the oldest rows, so that an older page would leave a gap. */
  isTrimmed = false;
  /** Whether the last poll of live mode read any records. */
  isReceiving = false;
  hasOlder = true;
  hasNewer = true;
  /** @type {number[]} */
  leaderless = [];
  /** @type {string | null | undefined} */
  filterWarning = null;
  conditions = new ConditionReports();
  /** @type {Failure | null} */
  error = null;
  /**
   * The controllers of the running load and of live mode, or null.
   * @type {AbortController | null}
   */
  loading = null;
  /** @type {AbortController | null} */
  tailing = null;

  /**
   * `onUpdate` runs after each change of the properties.
   * @param {string} topic
   * @param {RecordQuery} query
   * @param {{signal: AbortSignal, actions: RecordActions, onUpdate: () => void}} options
   */
  constructor(topic, query, { signal, actions, onUpdate }) {
    this.topic = topic;
    this.query = query;
    this.signal = signal;
    this.onUpdate = onUpdate;
    this.isNewestFirst = query.from === "end";
    /** @param {Api.TopicRecord} record */
    this.toRow = (record) => recordRow(topic, query, record, actions);
  }

  /**
   * Runs `work` as the only task of its kind.
   * @param {"loading" | "tailing"} kind
   * @param {(signal: AbortSignal) => Promise<void>} work
   */
  async #run(kind, work) {
    this.stop(kind);
    const controller = new AbortController();
    this[kind] = controller;
    this.error = null;
    this.onUpdate();
    const signal = AbortSignal.any([this.signal, controller.signal]);
    try {
      await work(signal);
    } catch (error) {
      if (!signal.aborted) this.error = error;
    }
    if (this[kind] === controller) this[kind] = null;
    this.onUpdate();
  }

  /** @param {"loading" | "tailing"} kind */
  stop(kind) {
    this[kind]?.abort();
    this[kind] = null;
  }

  /**
   * @param {object} cursor
   * @param {AbortSignal} signal
   * @param {number} [limit]
   */
  async #fetchPage(cursor, signal, limit) {
    const page = await fetchPage(this.topic, { ...this.query, limit }, cursor, signal);
    signal.throwIfAborted();
    this.found += page.records.length;
    this.scanned += page.scanned;
    this.leaderless = page.leaderless;
    this.openTransactions = page.open_transactions;
    this.filterWarning ??= page.filter_warning;
    this.conditions.add(page);
    return page;
  }

  /**
   * @param {Api.RecordPage} page
   * @param {boolean} isOlder
   */
  #insert(page, isOlder) {
    const rows = page.records.map(this.toRow);
    if (this.isNewestFirst) rows.reverse();
    if (isOlder === this.isNewestFirst) this.element.append(...rows);
    else this.element.prepend(...rows);
  }

  /**
   * Adds older or newer records. `onFirstPage` runs as soon as the cursors exist, because a search can take long.
   * @param {boolean} isOlder
   * @param {() => void} [onFirstPage]
   */
  load(isOlder, onFirstPage) {
    return this.#run("loading", async (signal) => {
      const [startTime, foundBefore] = [performance.now(), this.found];
      for (;;) {
        const isFirst = this.after === null;
        const cursor = isFirst ? {} : isOlder ? { backward: this.before } : { forward: this.after };
        const page = await this.#fetchPage(cursor, signal);
        if (isOlder === this.isNewestFirst) this.remaining = page.remaining;
        if (isOlder && this.isTrimmed) return;
        this.#insert(page, isOlder);
        if (isOlder || isFirst) this.before = page.before;
        if (!isOlder || isFirst) this.after = page.after;
        this[isOlder ? "hasOlder" : "hasNewer"] = !page.last;
        if (isFirst) onFirstPage?.();
        const found = this.found - foundBefore;
        const hasEnough = hasFilter(this.query)
          ? found >= SEARCH_RECORDS_MIN
          : found >= LOAD_RECORDS_MIN || performance.now() - startTime > LOAD_TIME_MAX_MS;
        if (page.last || hasEnough) return;
        this.onUpdate();
      }
    });
  }

  /** Adds new records as they arrive. */
  tail() {
    return this.#run("tailing", async (signal) => {
      for (;;) {
        await whenVisible();
        const page = await this.#fetchPage({ newest: this.after }, signal, LIVE_RECORDS_MAX);
        this.after = page.after;
        this.isReceiving = page.scanned > 0;
        this.skipped += page.skipped;
        if (page.skipped > 0) this.element.prepend(wideRow("gap", `${formatCount(page.skipped, "record")} skipped`));
        this.#insert(page, false);
        while (this.element.childElementCount > LIVE_ROWS_MAX) {
          this.element.lastElementChild?.remove();
          this.isTrimmed = true;
        }
        this.onUpdate();
        // A search reads every record, so it continues at once until it has caught up.
        if (page.last || page.scanned === 0 || !hasFilter(this.query)) await sleep(LIVE_INTERVAL_MS);
      }
    });
  }

  get emptyText() {
    if (this.remaining > 0) return "No records found so far.";
    if (this.query.key && !this.query.key_format)
      return "No records found. To find a binary key, such as an integer, select its key format.";
    if (hasFilter(this.query) || this.query.uncommitted) return "No records found.";
    return "No records found. Transaction markers and the records of open or aborted transactions are not shown.";
  }

  get status() {
    const isPaused =
      hasFilter(this.query) &&
      this.after !== null &&
      !this.loading &&
      !this.isTrimmed &&
      (this.isNewestFirst ? this.hasOlder : this.hasNewer);
    return [
      this.tailing && "live",
      hasFilter(this.query) &&
        this.after !== null &&
        `${formatCount(this.found, "record")} found, ${formatNumber(this.scanned)} scanned`,
      hasFilter(this.query) && this.remaining > 0 && `${formatNumber(this.remaining)} left`,
      isPaused && `click ${this.isNewestFirst ? "Older" : "Newer"} to continue the search`,
      this.skipped > 0 && `${formatNumber(this.skipped)} skipped`,
      this.isTrimmed && `the newest ${formatNumber(LIVE_ROWS_MAX)} are listed`,
      this.loading && (hasFilter(this.query) ? "searching…" : "loading…"),
    ]
      .filter(Boolean)
      .join(" · ");
  }

  /** Returns the [tone, text] pairs that explain why records may be missing. */
  get warnings() {
    const [open, ...others] = this.openTransactions;
    const hidden = this.openTransactions.reduce((sum, transaction) => sum + transaction.hidden, 0);
    /** @type {([Tone, string] | Falsy)[]} */
    const warnings = [
      this.error && [
        "critical",
        this.error.status === 403 ? "Viewing records requires the Read permission on this topic." : this.error.message,
      ],
      // A transactional producer would make this notice flicker above a live list.
      open &&
        !(this.tailing && this.isReceiving) && [
          "info",
          `An open transaction hides up to ${formatCount(hidden, "record")}, from offset ${open.offset} of partition ${open.partition}${others.length ? ` and in ${formatCount(others.length, "other partition")}` : ""}. Select "Show uncommitted" to see them, or find the transaction under Cluster, Transactions.`,
        ],
      this.leaderless.length > 0 && [
        "warning",
        `Records from partitions without a leader are not shown: ${this.leaderless.join(", ")}`,
      ],
      this.skipped > 0 &&
        hasFilter(this.query) && [
          "warning",
          `The live search fell behind and skipped ${formatCount(this.skipped, "record")}, so matches may be missing. The command below reads every record.`,
        ],
      this.filterWarning && [
        "warning",
        `Some records could not be decoded and were searched as raw bytes, so matches may be missing: ${this.filterWarning}`,
      ],
    ];
    for (const problem of this.conditions.problems) warnings.push(["warning", problem]);
    return warnings.filter(Boolean);
  }
}

/**
 * @param {TopicContext} context
 * @param {string} topic
 */
export async function recordsTab({ container, may, session, signal, query: params, onError, onChange }, topic) {
  const query = readQuery(params);
  let isLive = params.get("live") === "true" && query.from === "end";
  /** @type {RecordList} */
  let list;
  let shownWarnings = "[]";

  const showState = () => {
    // An expired session needs the login form. Other errors stay in this tab, so that the user can correct the query.
    if (list.error?.status === 401) return onError(list.error);
    status.textContent = list.status;
    // Screen readers announce an alert again whenever it is replaced.
    const latest = JSON.stringify(list.warnings);
    if (latest !== shownWarnings)
      render(
        warnings,
        list.warnings.map(([tone, text]) => notice(tone, text)),
      );
    shownWarnings = latest;
    liveButton.disabled = exportButton.disabled = list.error?.status === 403;
    const isReady = list.after !== null && !list.loading;
    olderButton.disabled = !isReady || !list.hasOlder || list.isTrimmed;
    newerButton.disabled = !isReady || isLive;
    stopButton.hidden = !list.loading || list.after === null || !hasFilter(query);
    render(progress, !stopButton.hidden && usageBar(list.scanned / (list.scanned + list.remaining || 1)));
    emptyMessage.textContent = list.emptyText;
    emptyMessage.hidden = !isReady || list.element.hasChildNodes();
  };
  const showQuery = () => {
    // The URL mirrors the query, so that it survives a reload and can be shared.
    mirrorInUrl({ ...query, from: query.from === "end" ? "" : query.from, live: isLive });
    render(command, commandButton(consumeCommand(topic, query, undefined, isLive ? "--follow" : "")));
    liveButton.setAttribute("aria-pressed", String(isLive));
  };
  /** @param {Partial<RecordQuery>} changes */
  const applyQuery = (changes) => {
    Object.assign(query, changes);
    isLive &&= query.from === "end";
    showQuery();
    list?.stop("loading");
    list?.stop("tailing");
    list?.element.remove();
    list = new RecordList(topic, { ...query }, { signal, actions, onUpdate: showState });
    table.append(list.element);
    return list.load(list.isNewestFirst, () => isLive && list.tail());
  };
  const toggleLive = () => {
    isLive = !isLive;
    // Live mode starts at the end of the log. A running load of newer records would compete for its cursor.
    if (isLive && (!list.isNewestFirst || list.loading || list.after === null)) {
      applyQuery({ from: "end" });
      return controls.showPosition();
    }
    if (isLive) list.tail();
    else list.stop("tailing");
    showQuery();
    showState();
  };
  const stopSearch = () => {
    list.stop("loading");
    showState();
  };
  /** @param {FullRecord | null} template */
  const produce = (template) =>
    openProduceDialog(topic, template, () => {
      onChange();
      if (!isLive && list.after !== null) list.load(false);
    });

  /** @param {Api.TopicRecord | null} record */
  const resend = (record) => openResendDialog(topic, { ...query }, record, signal);
  // Resending needs the Write permission on the target topics, which are not known yet.
  const actions = { produceCopy: may("Write") ? produce : null, resend: session.writable ? resend : null };

  const controls = queryControls(query, applyQuery);
  const [status, command, warnings] = [
    h("span", { class: "muted", role: "status" }),
    h("div", { class: "records-command" }),
    h("div", {}),
  ];
  const liveButton = h("button", { onclick: toggleLive }, "Live");
  const exportButton = h("button", { onclick: () => openExportDialog(topic, { ...query }, signal) }, "Export…");
  const stopButton = h("button", { class: "link", onclick: stopSearch }, "Stop");
  const olderButton = h("button", { onclick: () => list.load(true) }, "Older");
  const newerButton = h("button", { onclick: () => list.load(false) }, "Newer");
  const table = h(
    "table",
    {},
    h(
      "thead",
      {},
      h(
        "tr",
        {},
        columns().map(([label, className]) => h("th", { class: className }, label)),
      ),
    ),
  );
  const emptyMessage = h("div", { class: "empty" });
  const progress = h("span", {});
  render(
    container,
    h(
      "div",
      { class: "toolbar records-toolbar" },
      controls.position,
      liveButton,
      h(
        "div",
        { class: "header-actions" },
        exportButton,
        actions.resend ? h("button", { onclick: () => resend(null) }, "Resend…") : null,
        may("Write") ? h("button", { class: "primary", onclick: () => produce(null) }, "Produce…") : null,
      ),
    ),
    h("div", { class: "toolbar records-filters" }, controls.filters),
    h("div", { class: "toolbar records-toolbar" }, controls.display),
    warnings,
    h("div", { class: "toolbar records-status" }, progress, status, stopButton, command),
    h("div", { class: "panel table records" }, table, emptyMessage),
    h("div", { class: "pager" }, olderButton, newerButton),
  );
  await applyQuery({});
}
