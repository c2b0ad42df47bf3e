// Open transactions, and the search for hanging ones.

import { get, post } from "./api.js";
import { badge, notice, properties, section } from "./components.js";
import { openFormDialog } from "./dialog.js";
import { commandButton, h, render, shellOperand } from "./dom.js";
import {
  formatCount,
  formatDuration,
  formatMillis,
  formatNumber,
  formatTime,
  NO_VALUE,
  partitionName,
} from "./format.js";
import { poll } from "./polling.js";
import { dataTable } from "./table.js";

/** @typedef {Api.Transaction & {age_ms: number | null}} TransactionRow */

const REFRESH_INTERVAL_MS = 3000;

/** @param {Api.Transaction} transaction */
const partitionLines = ({ partitions }) =>
  Object.entries(partitions).map(([topic, numbers]) => h("div", {}, `${topic}: ${numbers.join(", ")}`));

/** @type {<Row>(canAbort: (row: Row) => boolean, onClick: (row: Row) => void) => Column<Row>} */
const abortColumn = (canAbort, onClick) => ({
  label: "",
  number: true,
  cell: (row) => canAbort(row) && h("button", { class: "link critical", onclick: () => onClick(row) }, "Abort…"),
});

/** @type {Column<TransactionRow>[]} */
const OPEN_COLUMNS = [
  { key: "transactional_id", label: "Transactional ID", wrap: true },
  {
    key: "state",
    label: "State",
    optional: true,
    cell: ({ state }) => badge(state, state === "Ongoing" ? "info" : "warning"),
  },
  {
    key: "age_ms",
    label: "Open for",
    number: true,
    cell: ({ age_ms: age }) => (age === null ? NO_VALUE : formatDuration(age / 1000)),
  },
  { key: "timeout_ms", label: "Timeout", number: true, optional: true, cell: (row) => formatMillis(row.timeout_ms) },
  { label: "Partitions", optional: true, wrap: true, cell: partitionLines },
];

/** @type {Column<Api.HangingTransaction>[]} */
const HANGING_COLUMNS = [
  { key: "name", label: "Partition", wrap: true, value: partitionName },
  { key: "start_offset", label: "First offset", number: true },
  { key: "producer_id", label: "Producer ID", optional: true },
  {
    key: "last_written_ms",
    label: "Last write",
    optional: true,
    cell: ({ last_written_ms: time }) => (time === null ? NO_VALUE : formatTime(time)),
  },
];

/**
 * @param {Api.Transaction} transaction
 * @param {() => void} onChange
 */
function openAbortDialog(transaction, onChange) {
  const { transactional_id: id, started_ms } = transaction;
  openFormDialog(`Abort the transaction of ${id}`, [], {
    submitLabel: "Abort transaction",
    danger: true,
    preview: () => [
      h(
        "p",
        {},
        "The transaction's records become invisible to read_committed consumers. The producer is fenced, so its application must create a new one.",
      ),
      properties([
        ["Started", started_ms === null ? NO_VALUE : formatTime(started_ms)],
        ["Partitions", partitionLines(transaction)],
      ]),
    ],
    toCommand: () => `barnabas txn abort ${shellOperand(id)}`,
    onSubmit: () => post("transactions/abort", { transactional_id: id, started_ms }).then(onChange),
    success: `Aborted the transaction of ${id}.`,
  });
}

/**
 * @param {Api.HangingTransaction} transaction
 * @param {() => void} onChange
 */
function openAbortHangingDialog(transaction, onChange) {
  const { topic, partition, producer_id, start_offset } = transaction;
  openFormDialog(`Abort the hanging transaction in ${partitionName(transaction)}`, [], {
    submitLabel: "Abort transaction",
    danger: true,
    preview: () => [
      h(
        "p",
        {},
        `The records of producer ${producer_id} from offset ${formatNumber(start_offset)} are aborted, and read_committed consumers can continue.`,
      ),
      notice(
        "warning",
        "Continue only if you may describe all transactional IDs. An active transaction also appears to be hanging if its ID is hidden from you.",
      ),
    ],
    toCommand: () => `barnabas txn abort --partition ${topic}:${partition}`,
    onSubmit: () => post("transactions/hanging/abort", { topic, partition, producer_id, start_offset }).then(onChange),
    success: `Aborted the hanging transaction in ${partitionName(transaction)}.`,
  });
}

/**
 * The search queries every partition, so it runs only on request.
 * @param {TabContext} context
 */
function hangingSection({ may, signal }) {
  const [result, command] = [h("div", {}), h("span", {})];
  const updateCommand = () =>
    render(
      command,
      commandButton(`barnabas txn open ${topic.value.trim() && shellOperand(topic.value.trim())}`.trim()),
    );
  const topic = h("input", { name: "topic", placeholder: "All topics", "aria-label": "Topic", oninput: updateCommand });
  /** @type {Column<Api.HangingTransaction>[]} */
  const columns = [
    ...HANGING_COLUMNS,
    abortColumn(
      () => may("Alter"),
      (row) => openAbortHangingDialog(row, () => void search()),
    ),
  ];
  /** @param {Event} [event] */
  const search = async (event) => {
    event?.preventDefault();
    render(result, h("div", { class: "panel loading" }, "Searching…"));
    try {
      const {
        transactions: rows,
        total,
        partitions,
        offline,
      } = await get("transactions/hanging", { topic: topic.value.trim() }, signal);
      render(
        result,
        offline > 0 && notice("warning", `The search skipped ${formatCount(offline, "partition")} without a leader.`),
        dataTable({ columns, rows, empty: `No hanging transactions in ${formatCount(partitions, "partition")}.` })
          .element,
        total > rows.length &&
          h("p", { class: "muted" }, `The first ${rows.length} of ${formatNumber(total)} are shown.`),
      );
    } catch (error) {
      render(
        result,
        notice(
          "warning",
          error.message,
          error.status === 403 && ". The search requires the Read permission on each topic.",
        ),
      );
    }
  };
  updateCommand();
  return section(
    "Hanging transactions",
    { actions: command },
    h(
      "p",
      { class: "muted" },
      "A hanging transaction is open in a partition but unknown to its coordinator. It never times out, and it blocks read_committed consumers.",
    ),
    h("form", { class: "toolbar", onsubmit: search }, topic, h("button", {}, "Find hanging transactions")),
    result,
  );
}

/** @param {TabContext} context */
export async function transactionsTab(context) {
  const { body, session, setHeader, signal, onError } = context;
  const [warnings, empty] = [h("div", {}), h("span", {})];
  /** @type {Column<TransactionRow>} */
  const abort = abortColumn(
    ({ state, may_abort }) => session.writable && may_abort && state === "Ongoing",
    (row) => openAbortDialog(row, () => void refresh().catch(onError)),
  );
  const table = dataTable({ id: "open", columns: [...OPEN_COLUMNS, abort], sort: "-age_ms", empty });
  const refresh = async () => {
    const { transactions, total, now_ms: now, warnings: causes } = await get("transactions", {}, signal);
    render(
      warnings,
      causes.length > 0 &&
        notice(
          "warning",
          h("strong", {}, "This list is incomplete."),
          causes.map((text) => h("div", {}, text)),
        ),
      total > transactions.length &&
        notice("info", `The oldest ${transactions.length} of ${formatNumber(total)} open transactions are shown.`),
    );
    empty.textContent =
      causes.length > 0 ? "The available brokers have no open transactions." : "No open transactions.";
    table.setRows(
      transactions.map((row) => ({
        ...row,
        age_ms: row.started_ms === null ? null : Math.max(0, now - row.started_ms),
      })),
    );
  };
  setHeader({ command: "barnabas txn list" });
  render(body, warnings, table.element, hangingSection(context));
  await poll(REFRESH_INTERVAL_MS, signal, onError, refresh);
}
