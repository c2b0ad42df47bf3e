// The tab of a schedule topic: its delivery status and its next pending records.

import { get } from "./api.js";
import { badge, emptyState, notice, section, statTile, tiles } from "./components.js";
import { h, render, shellOperand } from "./dom.js";
import { formatCount, formatMillis, formatNumber, formatTime, NO_VALUE, timeZoneName } from "./format.js";
import { topicUrl } from "./links.js";
import { poll } from "./polling.js";
import { dataTable } from "./table.js";
import { topicPath } from "./topic-actions.js";

const REFRESH_INTERVAL_MS = 3000;

/** @param {Api.Backlog} backlog */
const pendingCount = ({ pending, is_upper_bound }) => `${is_upper_bound ? "≤ " : ""}${formatNumber(pending)}`;

/** @param {Api.Backlog} backlog */
const nextDelivery = ({ next_delivery_ms: time }) => (time === null ? NO_VALUE : formatTime(time));

/** @param {Api.Backlog} backlog */
const lateness = ({ lateness_ms: ms }) => (ms > 0 ? formatMillis(ms) : "on time");

/** @param {Api.PendingRecord} record */
function keyCell({ key, is_key_truncated }) {
  if (key === null) return h("span", { class: "muted" }, "no key");
  return `${typeof key === "string" ? key : `base64:${key.base64}`}${is_key_truncated ? "…" : ""}`;
}

/** @type {Column<Api.Backlog & {partition: number}>[]} */
const PARTITION_COLUMNS = [
  { key: "partition", label: "Partition" },
  {
    key: "error",
    label: "Delivery",
    cell: ({ error }) => (error ? badge("blocked", "critical", error) : badge("ok", "ok")),
  },
  { key: "pending", label: "Pending", number: true, cell: pendingCount },
  { key: "next_delivery_ms", label: "Next delivery", optional: true, cell: nextDelivery },
  { key: "lateness_ms", label: "Lateness", number: true, cell: lateness },
];

/** @type {Column<Api.PendingRecord>[]} */
const RECORD_COLUMNS = [
  { key: "delivery_ms", label: "Delivery time", cell: (record) => formatTime(record.delivery_ms) },
  { key: "partition", label: "Partition" },
  { key: "offset", label: "Offset", number: true },
  {
    key: "key",
    label: "Key",
    wrap: true,
    value: ({ key }) => (key === null || typeof key === "string" ? key : key.base64),
    cell: keyCell,
  },
];

/** @param {Api.Schedule} status */
function summary(status) {
  const {
    target,
    error,
    partition_count: count,
    target_partition_count: targetCount,
    unavailable_partitions: unavailable,
  } = status;
  const [date, time] = nextDelivery(status).split(" ");
  return [
    targetCount === null
      ? notice("critical", `The target ${target} does not exist, so no record is delivered.`)
      : [
          error && notice("critical", `Delivery is blocked: ${error}`),
          targetCount !== count &&
            notice(
              "warning",
              `This topic has ${formatCount(count, "partition")}, but its target has ${targetCount}. Add partitions to the smaller topic.`,
            ),
        ],
    unavailable.length > 0 &&
      notice(
        "warning",
        `The figures omit ${formatCount(unavailable.length, "partition")} whose leader is offline, unreachable or still loading.`,
      ),
    tiles(
      statTile("Target", target, targetCount === null ? {} : { href: topicUrl(target) }),
      statTile("Pending records", pendingCount(status)),
      statTile("Next delivery", time?.slice(0, 8) ?? NO_VALUE, { detail: time && `${date}, ${timeZoneName()}` }),
      statTile("Lateness", lateness(status)),
    ),
  ];
}

/**
 * @param {TopicContext} context
 * @param {string} name
 */
export async function scheduleTab({ container, signal, onError }, name) {
  const [top, next] = [h("div", {}), h("div", {})];
  const partitions = dataTable({
    id: "partitions",
    columns: PARTITION_COLUMNS,
    sort: "partition",
    empty: "No leader has reported a partition.",
  });
  const records = dataTable({
    id: "records",
    columns: RECORD_COLUMNS,
    sort: "delivery_ms",
    empty: "No further record is scheduled. A record whose delivery has begun is not listed.",
  });
  const tables = h(
    "div",
    { hidden: true },
    section("Next records", { command: `barnabas schedule pending ${shellOperand(name)}` }, next, records.element),
    section("Partitions", { command: "barnabas schedule list" }, partitions.element),
  );
  render(container, top, tables);
  await poll(REFRESH_INTERVAL_MS, signal, onError, async () => {
    const status = await get(`${topicPath(name)}/schedule`, {}, signal);
    tables.hidden = status === null;
    if (status === null) return render(top, emptyState("This topic is not a schedule topic."));
    render(top, summary(status));
    partitions.setRows(status.partitions);
    // The user may be allowed to describe a topic but not to read it.
    const pending = await get(`${topicPath(name)}/schedule/pending`, {}, signal).catch((error) =>
      error.status === 403 ? null : Promise.reject(error),
    );
    render(
      next,
      pending === null &&
        notice("warning", "The pending records are hidden, because you do not have the Read permission on this topic."),
    );
    records.element.hidden = pending === null;
    records.setRows(pending?.records ?? []);
  });
}
