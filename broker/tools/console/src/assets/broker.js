// The view of one broker: its state and load, and its configs.

import { permissions } from "./api.js";
import { brokerStateBadge, ifReachable, notice, pageHeader, section, statTile, tabs, tiles } from "./components.js";
import { configsTable } from "./configs.js";
import { h, render } from "./dom.js";
import { formatCount, formatNumber, formatSize, NO_VALUE } from "./format.js";
import { onHealth } from "./health.js";
import { brokerUrl } from "./links.js";
import { CHARTS, loadCharts, TOPIC_COLUMNS } from "./load.js";
import { dataTable } from "./table.js";

/** @param {Api.Broker} broker */
function keyFigures(broker) {
  const outOfSync = broker.replicas - broker.in_sync;
  const free = broker.disks.flatMap(({ offline, usable_bytes }) => (offline ? [] : (usable_bytes ?? [])));
  const faulty = broker.disks.filter(({ offline, hung }) => offline || hung).length;
  return tiles(
    statTile("Leaders", ifReachable(broker, formatNumber(broker.leader_count)), { detail: "Partitions that it leads" }),
    statTile("Replicas", formatNumber(broker.replicas), {
      tone: outOfSync > 0 ? "warning" : null,
      detail: ifReachable(broker, outOfSync > 0 ? `${formatNumber(outOfSync)} out of sync` : "All in sync"),
    }),
    statTile("Rack", broker.rack ?? NO_VALUE, { detail: `${broker.host}:${broker.port}` }),
    statTile("Free space", free.length ? formatSize(Math.min(...free)) : NO_VALUE, {
      href: "#/cluster",
      tone: faulty > 0 ? "critical" : null,
      detail: faulty > 0 ? `${formatCount(faulty, "disk")} failed or hung` : "In the fullest log directory",
    }),
  );
}

/**
 * @param {ViewContext} context
 * @param {string} id
 */
export async function brokerView(context, id, tab = "overview") {
  const state = h("span", {});
  const figures = h("div", {}, h("div", { class: "loading" }, "Loading…"));
  const container = h("div", {});
  const url = brokerUrl(Number(id));
  render(
    context.main,
    pageHeader(`Broker ${id}`, { parent: ["Cluster", "#/cluster"], badges: state, command: "barnabas cluster status" }),
    figures,
    tabs(
      [
        ["overview", "Overview", url],
        ["configs", "Configs", `${url}/configs`],
      ],
      tab,
    ),
    container,
  );
  onHealth(context.signal, ({ brokers }) => {
    const broker = brokers.find((candidate) => candidate.id === Number(id));
    render(state, broker && brokerStateBadge(broker));
    render(figures, broker ? keyFigures(broker) : notice("warning", `Broker ${id} is not registered.`));
  });
  if (tab === "configs") {
    const may = await permissions(context, "cluster");
    return configsTable({ ...context, container, may }, `brokers/${id}`, `--broker ${id}`, "broker");
  }
  const charts = loadCharts(context, { broker: id }, [CHARTS.throughput, CHARTS.records, CHARTS.latency, CHARTS.disk]);
  const topics = dataTable({ columns: TOPIC_COLUMNS, empty: "No recent traffic is reported." });
  render(
    container,
    section("Load", { actions: charts.rangeSelect }, charts.element),
    section("Busiest topics", {}, topics.element),
  );
  await charts.start((load) => topics.setRows(load.busiest_topics));
}
