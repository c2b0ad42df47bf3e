// The overview: key figures, load charts, the busiest topics, the most lagging groups, doctor findings and brokers.

import { get } from "./api.js";
import { badge, brokerStateBadge, diskUsage, ifReachable, pageHeader, section, statTile, tiles } from "./components.js";
import { h, render } from "./dom.js";
import { formatByteRate, formatCompact, formatNumber, formatTime } from "./format.js";
import { findApplicationProblems, findProblems, onHealth } from "./health.js";
import { brokerUrl, groupUrl } from "./links.js";
import { CHARTS, loadCharts, TOPIC_COLUMNS } from "./load.js";
import { poll } from "./polling.js";
import { dataTable } from "./table.js";

const DOCTOR_INTERVAL_MS = 60_000;

/** @type {Column<Api.LaggingGroup>[]} */
const GROUP_COLUMNS = [
  { label: "Group", wrap: true, cell: ({ group }) => h("a", { href: groupUrl(group) }, group) },
  {
    label: "Lag (records)",
    number: true,
    cell: ({ lag, partial }) =>
      partial
        ? h("span", { title: "The lag of a partition is unknown." }, `at least ${formatNumber(lag)}`)
        : formatNumber(lag),
  },
];

/** @type {Column<Api.Broker>[]} */
const BROKER_COLUMNS = [
  { key: "id", label: "Broker", cell: ({ id }) => h("a", { href: brokerUrl(id) }, id) },
  { key: "state", label: "State", cell: brokerStateBadge },
  { key: "host", label: "Address", optional: true, cell: ({ host, port }) => `${host}:${port}` },
  { key: "rack", label: "Rack", optional: true },
  {
    key: "leader_count",
    label: "Leaders",
    number: true,
    optional: true,
    cell: (broker) => ifReachable(broker, formatNumber(broker.leader_count)),
  },
  { key: "replicas", label: "Replicas", number: true, optional: true },
  { label: "Disks", cell: ({ disks }) => (disks.length ? disks.map(diskUsage) : formatNumber(null)) },
];

/**
 * @param {Api.Overview} cluster
 * @param {Api.History | null} [history]
 */
function keyFigures(cluster, history) {
  const online = cluster.brokers.filter(({ state }) => state === "online").length;
  /** @param {Api.Series} field */
  const latest = (field) => history?.[field].at(-1) ?? null;
  const [offline, underReplicated] = [cluster.offline_count, cluster.under_replicated_count];
  const partitionHealth = offline
    ? `${formatNumber(offline)} offline`
    : underReplicated
      ? `${formatNumber(underReplicated)} under-replicated`
      : "All in sync";
  return tiles(
    statTile("Brokers online", `${online} of ${cluster.brokers.length}`, {
      href: "#/cluster",
      tone: online < cluster.brokers.length ? "critical" : null,
      detail: cluster.has_active_controller ? "Controller active" : "No active controller",
    }),
    statTile("Topics", formatNumber(cluster.topics), { href: "#/topics", detail: "Excluding internal" }),
    statTile("Partitions", formatNumber(cluster.partitions), {
      href: `#/topics${offline || underReplicated ? "?unhealthy=true" : ""}`,
      tone: offline ? "critical" : underReplicated ? "warning" : null,
      detail: partitionHealth,
    }),
    statTile("Produced", formatByteRate(latest("bytes_in")), {
      detail: `${formatCompact(latest("records_in"))} records/s`,
    }),
    statTile("Consumed", formatByteRate(latest("bytes_out")), { detail: "By consumers" }),
    statTile("Consumer lag", formatCompact(latest("lag")), { href: "#/groups?sort=-lag", detail: "In records" }),
  );
}

/** @param {Api.Report} report */
function findingList({ findings, not_checked: skipped }) {
  /**
   * @param {Child} label
   * @param {string} text
   */
  const item = (label, text) => h("li", {}, label, h("span", {}, text));
  /**
   * @param {"problem" | "application" | "advice"} level
   * @param {Tone} tone
   */
  const withLevel = (level, tone) =>
    findings.filter((finding) => finding.level === level).map(({ message }) => item(badge(level, tone), message));
  return h(
    "ul",
    { class: "panel findings" },
    findings.length === 0 && !skipped.some(({ check }) => check === "cluster")
      ? item(badge("passed", "ok"), skipped.length ? "The other checks found no problems." : "No problems found.")
      : null,
    withLevel("problem", "critical"),
    withLevel("application", "warning"),
    withLevel("advice", "info"),
    skipped.map(({ check, reason }) => item(badge("skipped"), `${check}: ${reason}`)),
  );
}

/**
 * Returns the findings of `barnabas doctor`. The checks run every minute, and whenever the health changes.
 * @param {ViewContext} context
 */
function doctorSection({ signal, onError }) {
  const body = h("div", {}, h("div", { class: "panel loading" }, "Running checks…"));
  const checkedAt = h("span", { class: "muted" });
  /** @type {string | null} */
  let previousProblems = null;
  let run = new AbortController();
  onHealth(signal, (cluster) => {
    // Counts are ignored, because they change continuously during a recovery.
    const problems = [...findProblems(cluster), ...findApplicationProblems(cluster)]
      .map(([, summary]) => summary.replace(/^[\d,]+/, ""))
      .join();
    if (problems === previousProblems) return;
    if (previousProblems !== null) render(body, h("div", { class: "panel loading" }, "Running checks…"));
    previousProblems = problems;
    checkedAt.textContent = "";
    run.abort();
    run = new AbortController();
    const runSignal = AbortSignal.any([signal, run.signal]);
    poll(DOCTOR_INTERVAL_MS, runSignal, onError, async () => {
      // The checks can take several seconds. With a new signal, `get` does not treat that as a late refresh.
      render(body, findingList(await get("doctor", {}, AbortSignal.any([runSignal]))));
      checkedAt.textContent = `Checked at ${formatTime(Date.now()).slice(11, 19)}`;
    }).catch(onError);
  });
  return section("Doctor", { command: "barnabas doctor", actions: checkedAt }, body);
}

/** @param {ViewContext} context */
export async function overviewView(context) {
  const { main, signal } = context;
  /** @type {Api.Overview | null} */
  let cluster = null;
  /** @type {Api.Load | null} */
  let load = null;
  const figures = h("div", {}, h("div", { class: "loading" }, "Loading…"));
  const status = h("span", {});
  const charts = loadCharts(context, {}, [
    CHARTS.throughput,
    CHARTS.records,
    CHARTS.latency,
    CHARTS.totalLag,
    CHARTS.disk,
  ]);
  const [noTopics, noGroups] = [h("span", {}), h("span", {})];
  const topics = dataTable({ columns: TOPIC_COLUMNS, empty: noTopics });
  const groups = dataTable({ columns: GROUP_COLUMNS, empty: noGroups });
  const brokers = dataTable({ id: "brokers", columns: BROKER_COLUMNS, sort: "id" });
  render(
    main,
    pageHeader("Overview", {
      badges: status,
      command: "barnabas cluster status",
      actions: charts.rangeSelect,
    }),
    figures,
    charts.element,
    h(
      "div",
      { class: "columns" },
      section("Busiest topics", {}, topics.element),
      section("Most lagging groups", {}, groups.element),
    ),
    doctorSection(context),
    section("Brokers", {}, brokers.element),
  );
  onHealth(signal, (latest) => {
    cluster = latest;
    render(status, findProblems(cluster).length === 0 && badge("All brokers online, all partitions in sync", "ok"));
    render(figures, keyFigures(cluster, load?.history));
    brokers.setRows(cluster.brokers);
  });
  await charts.start((latest) => {
    load = latest;
    if (cluster) render(figures, keyFigures(cluster, load.history));
    const scope =
      load.unreachable_brokers.length + load.brokers_without_history.length > 0
        ? " on the brokers that report their load"
        : "";
    noTopics.textContent = `No recent traffic${scope}.`;
    noGroups.textContent =
      scope || typeof load.history?.lag.at(-1) !== "number"
        ? "No lag is reported, but the figures are incomplete."
        : "No group has lag.";
    topics.setRows(load.busiest_topics);
    groups.setRows(load.lagging_groups);
  });
}
