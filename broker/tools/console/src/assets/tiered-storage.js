// Tiered storage: the data in the bucket, the upload lag and the last error of each broker.

import { get } from "./api.js";
import { badge, emptyState, notice, section, statTile, tiles } from "./components.js";
import { h, render } from "./dom.js";
import { formatCount, formatNumber, formatSize, formatTime } from "./format.js";
import { topicUrl } from "./links.js";
import { poll } from "./polling.js";
import { dataTable } from "./table.js";

const REFRESH_INTERVAL_MS = 3000;

/** @param {Api.TierUsage & Partial<Api.TierBroker>} row */
function uploadState(row) {
  if (row.suspended) return badge("suspended", "critical");
  if (row.failing_partitions > 0) return badge(`${formatNumber(row.failing_partitions)} failing`, "critical");
  if (row.missing_upload) return badge("object missing", "critical");
  if (row.overdue_backup) return badge("backup overdue", "critical");
  if (row.waiting_partitions > 0) return badge(`${formatNumber(row.waiting_partitions)} waiting`, "warning");
  return badge("ok", "ok");
}

/** @type {Column<Api.TierUsage>[]} */
const USAGE_COLUMNS = [
  { key: "failing_partitions", label: "Uploads", cell: uploadState },
  { key: "partitions", label: "Partitions", number: true, optional: true },
  { key: "remote_bytes", label: "In bucket", number: true, cell: (row) => formatSize(row.remote_bytes) },
  { key: "lag_bytes", label: "Upload lag", number: true, cell: (row) => formatSize(row.lag_bytes) },
];

/** @type {Column<Api.TierBroker>[]} */
const BROKER_COLUMNS = [{ key: "id", label: "Broker" }, ...USAGE_COLUMNS];

/** @type {Column<Api.TierUsage & {name: string}>[]} */
const TOPIC_COLUMNS = [
  { key: "name", label: "Topic", wrap: true, cell: ({ name }) => h("a", { href: topicUrl(name) }, name) },
  ...USAGE_COLUMNS,
];

/** @param {Api.TierBroker} broker */
function brokerNotice(broker) {
  const { id, suspended, overdue_backup: overdue, failing_partitions: failing, last_error: error } = broker;
  if (broker.unavailable) return notice("critical", `On broker ${id}, ${broker.unavailable}`);
  if (suspended) return notice("critical", `Broker ${id} does not upload: ${suspended}`);
  if (overdue) return notice("critical", `A restore may lack recent changes: on broker ${id}, ${overdue}`);
  if (broker.missing_upload) return notice("critical", `On broker ${id}, ${broker.missing_upload}`);
  if (broker.waiting && failing === 0) return notice("warning", `On broker ${id}, ${broker.waiting}`);
  return (
    error &&
    notice(
      failing > 0 ? "critical" : "warning",
      `Last error on broker ${id}, at ${formatTime(error.time_ms)}: ${error.message}`,
    )
  );
}

/** @param {Api.TierStatus} status */
function summary(status) {
  const { disabled_brokers: disabled, unreachable_brokers: unreachable } = status;
  return [
    tiles(
      statTile("In bucket", formatSize(status.remote_bytes), { detail: status.brokers[0].url }),
      statTile("Upload lag", formatSize(status.lag_bytes), {
        detail: formatCount(status.lag_segments, "sealed segment"),
      }),
      statTile("Tiered partitions", formatNumber(status.partitions), {
        detail: formatCount(Object.keys(status.topics).length, "topic"),
      }),
    ),
    disabled.length > 0 && notice("critical", `These brokers have no barnabas.tier.url: ${disabled.join(", ")}.`),
    unreachable.length > 0 &&
      notice("warning", `The figures omit these unreachable brokers: ${unreachable.join(", ")}.`),
    status.brokers.map(brokerNotice),
  ];
}

/** @param {TabContext} context */
export async function tieredStorageTab({ body, setHeader, signal, onError }) {
  const top = h("div", {});
  const brokers = dataTable({ id: "brokers", columns: BROKER_COLUMNS, sort: "id" });
  const topics = dataTable({
    id: "topics",
    columns: TOPIC_COLUMNS,
    sort: "name",
    empty: "No topic has remote.storage.enable=true.",
  });
  const tables = h(
    "div",
    { hidden: true },
    section("Brokers", {}, brokers.element),
    section("Topics", {}, topics.element),
  );
  setHeader({ command: "barnabas cluster status" });
  render(body, top, tables);
  await poll(REFRESH_INTERVAL_MS, signal, onError, async () => {
    const { status } = await get("tiered-storage", {}, signal);
    tables.hidden = status === null;
    render(
      top,
      status
        ? summary(status)
        : emptyState(
            "Tiered storage is off. Set barnabas.tier.url on all brokers to keep old records in an object store.",
          ),
    );
    brokers.setRows(status?.brokers ?? []);
    topics.setRows(Object.entries(status?.topics ?? {}).map(([name, usage]) => ({ name, ...usage })));
  });
}
