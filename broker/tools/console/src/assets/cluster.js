// The cluster view: brokers, log directories and controllers, with tabs for the other cluster-wide features.

import { get } from "./api.js";
import { badge, brokerStateBadge, diskUsage, ifReachable, notice, section, usageBar } from "./components.js";
import { h, render } from "./dom.js";
import { formatDuration, formatNumber, formatSize, NO_VALUE } from "./format.js";
import { brokerUrl, topicUrl } from "./links.js";
import { mirrorsTab } from "./mirrors.js";
import { openDrainDialog } from "./plans.js";
import { poll } from "./polling.js";
import { openCancelDrainDialog, reassignmentsTab } from "./reassignments.js";
import { tabbedView } from "./tabbed.js";
import { dataTable } from "./table.js";
import { tieredStorageTab } from "./tiered-storage.js";
import { transactionsTab } from "./transactions.js";

/** @typedef {Api.Broker & {draining: boolean}} BrokerRow */
/** @typedef {Api.QuorumMember & {role: string, leader: number | null}} ControllerRow */

const REFRESH_INTERVAL_MS = 2000;

// A healthy controller contacts the leader several times within this period.
const LAST_CONTACT_MAX_MS = 1000;
// A lag up to this number of entries is normal, because entries are in flight.
const QUORUM_LAG_MAX = 100;

/** @type {Column<BrokerRow>[]} */
const BROKER_COLUMNS = [
  {
    key: "id",
    label: "Broker",
    cell: ({ id }) => h("a", { href: brokerUrl(id) }, `Broker ${id}`),
  },
  {
    key: "state",
    label: "State",
    cell: (broker) => [brokerStateBadge(broker), broker.draining && [" ", badge("draining", "warning")]],
  },
  { key: "address", label: "Address", optional: true, value: ({ host, port }) => `${host}:${port}` },
  { key: "rack", label: "Rack", optional: true },
  {
    key: "leader_count",
    label: "Leaders",
    number: true,
    optional: true,
    cell: (broker) => ifReachable(broker, formatNumber(broker.leader_count)),
  },
  { key: "replicas", label: "Replicas", number: true },
  {
    key: "in_sync",
    label: "In sync",
    number: true,
    optional: true,
    cell: (broker) =>
      ifReachable(
        broker,
        h("span", { class: broker.in_sync < broker.replicas ? "critical" : null }, formatNumber(broker.in_sync)),
      ),
  },
];

/** @param {Api.Disk} disk */
function directoryState({ offline, hung, cordoned, usable_bytes }) {
  if (offline) return badge("failed", "critical", "The replicas in this directory are offline.");
  if (hung)
    return badge("hung", "critical", "The disk does not respond. The directory returns to service when it does.");
  if (usable_bytes === 0) return badge("full", "critical", "The directory rejects new records until space is freed.");
  return cordoned ? badge("cordoned", "warning", "The directory receives no new replicas.") : badge("online", "ok");
}

/** @param {Api.Disk} disk */
const usedFraction = (disk) =>
  disk.offline || !disk.total_bytes || disk.usable_bytes === null ? null : 1 - disk.usable_bytes / disk.total_bytes;

/** @type {Column<Api.Disk & {broker: number}>[]} */
const DIRECTORY_COLUMNS = [
  { key: "broker", label: "Broker" },
  {
    key: "directory",
    label: "Directory",
    wrap: true,
    cell: ({ directory }) => h("span", { class: "mono" }, directory),
  },
  { label: "State", cell: directoryState },
  {
    key: "used",
    label: "Used",
    number: true,
    value: usedFraction,
    cell: (disk) => {
      const used = usedFraction(disk);
      return used === null ? NO_VALUE : `${Math.round(100 * used)} %`;
    },
  },
  {
    key: "usable_bytes",
    label: "Free space",
    optional: true,
    cell: (disk) => (usedFraction(disk) === null ? NO_VALUE : diskUsage(disk)),
  },
  { key: "total_bytes", label: "Capacity", number: true, optional: true, cell: (disk) => formatSize(disk.total_bytes) },
];

/** @param {ControllerRow} row */
function controllerState({ id, leader, last_contact_ms: lastContact }) {
  if (id === leader) return badge("active", "ok");
  if (leader === null) return badge("unknown", "warning");
  if (lastContact === null) return badge("no contact", "critical");
  return lastContact > LAST_CONTACT_MAX_MS
    ? badge(`no contact for ${formatDuration(lastContact / 1000)}`, "critical")
    : badge("following");
}

/** @type {Column<ControllerRow>[]} */
const CONTROLLER_COLUMNS = [
  { key: "id", label: "Node" },
  { key: "role", label: "Role" },
  { label: "State", cell: controllerState },
  {
    key: "lag",
    label: "Lag (entries)",
    number: true,
    cell: ({ lag, leader }) =>
      leader === null ? NO_VALUE : h("span", { class: lag > QUORUM_LAG_MAX ? "critical" : null }, formatNumber(lag)),
  },
];

/** @type {Column<Api.LaggingReplica>[]} */
const LAGGING_COLUMNS = [
  {
    label: "Partition",
    wrap: true,
    cell: ({ topic, partition }) => h("a", { href: topicUrl(topic, "partitions") }, `${topic}-${partition}`),
  },
  { label: "Broker", value: ({ broker }) => broker },
  {
    label: "Progress",
    cell: ({ bytes, leader_bytes: total }) =>
      total !== null && total > 0 && bytes !== null
        ? [usageBar(bytes / total), ` ${formatSize(bytes)} of ${formatSize(total)}`]
        : NO_VALUE,
  },
];

/** @param {Api.Quorum | null} quorum */
function quorumRows(quorum) {
  if (!quorum) return [];
  /** @type {(members: Api.QuorumMember[], role: string) => ControllerRow[]} */
  const rows = (members, role) => members.map((member) => ({ ...member, role, leader: quorum.leader }));
  return [...rows(quorum.voters, "voter"), ...rows(quorum.observers, "observer")];
}

/** @param {TabContext} context */
async function nodesTab({ body, may, setHeader, signal, onError }) {
  const showReassignments = () => {
    location.hash = "#/cluster/reassignments";
  };
  /** @param {BrokerRow} row */
  const drainButton = ({ id, draining }) =>
    may("Alter") &&
    (draining
      ? h(
          "button",
          { class: "link", onclick: () => openCancelDrainDialog(id, () => void refresh().catch(onError)) },
          "Cancel drain…",
        )
      : h(
          "button",
          { class: "link", "aria-label": `Drain broker ${id}`, onclick: () => openDrainDialog(id, showReassignments) },
          "Drain…",
        ));
  const [quorumError, noDirectories, missingDirectories] = [h("span", {}), h("span", {}), h("div", {})];
  const brokers = dataTable({
    id: "brokers",
    columns: [...BROKER_COLUMNS, { label: "", number: true, cell: drainButton }],
    sort: "id",
  });
  const directories = dataTable({
    id: "directories",
    columns: DIRECTORY_COLUMNS,
    sort: "broker",
    empty: noDirectories,
  });
  const controllers = dataTable({ id: "controllers", columns: CONTROLLER_COLUMNS, empty: quorumError });
  const lagging = dataTable({ columns: LAGGING_COLUMNS, pageSize: 10 });
  const laggingSection = section("Replicas that are catching up", {}, lagging.element);
  const refresh = async () => {
    const cluster = await get("cluster", {}, signal);
    const offline = cluster.brokers.filter(({ state }) => state !== "online").map(({ id }) => id);
    brokers.setRows(cluster.brokers.map((broker) => ({ ...broker, draining: cluster.draining.includes(broker.id) })));
    directories.setRows(cluster.brokers.flatMap(({ id, disks }) => disks.map((disk) => ({ ...disk, broker: id }))));
    render(
      missingDirectories,
      offline.length > 0 &&
        notice("warning", `The log directories of offline brokers are unknown: ${offline.join(", ")}.`),
      cluster.brokers.map(
        ({ id, disk_error: error }) =>
          error && notice("warning", `The log directories of broker ${id} are unknown: ${error}.`),
      ),
    );
    noDirectories.textContent = cluster.may_describe_cluster
      ? "No broker has reported its log directories."
      : "Listing the log directories requires the Describe permission on the cluster.";
    quorumError.textContent = cluster.quorum_error;
    controllers.setRows(quorumRows(cluster.quorum));
    lagging.setRows(cluster.lagging_replicas);
    laggingSection.hidden = cluster.lagging_replicas.length === 0;
  };
  laggingSection.hidden = true;
  setHeader({ command: "barnabas cluster status --watch" });
  render(
    body,
    brokers.element,
    laggingSection,
    section("Log directories", {}, missingDirectories, directories.element),
    section("Controllers", { command: "barnabas cluster quorum" }, controllers.element),
  );
  await poll(REFRESH_INTERVAL_MS, signal, onError, refresh);
}

/** @type {Tab[]} */
const TABS = [
  ["nodes", "Nodes", nodesTab],
  ["reassignments", "Reassignments", reassignmentsTab],
  ["transactions", "Transactions", transactionsTab],
  ["tiered-storage", "Tiered storage", tieredStorageTab],
  ["mirrors", "Mirrors", mirrorsTab],
];

/**
 * @param {ViewContext} context
 * @param {string} [tab]
 */
export const clusterView = (context, tab) => tabbedView(context, "Cluster", "#/cluster", TABS, tab);
