// The overview: cluster health, throughput and brokers.

import { get } from "./api.js";
import { chart, commandButton, h, render } from "./dom.js";
import { formatCount, formatNumber, formatSize } from "./format.js";
import { poll } from "./polling.js";

const REFRESH_INTERVAL_MS = 2000;

// This state is at module level so that the charts keep their history while another view is open.
const rates = { records_in: [], bytes_in: [], bytes_out: [] };
let previousSample = null;

function updateRates(traffic) {
  const now = performance.now();
  if (previousSample && now - previousSample.time > 100) {
    const seconds = (now - previousSample.time) / 1000;
    for (const [name, values] of Object.entries(rates)) {
      values.push(Math.max(0, traffic[name] - previousSample.traffic[name]) / seconds);
      if (values.length > 60) values.shift();
    }
  }
  previousSample = { time: now, traffic };
}

function rateTile(name, label, format) {
  const values = rates[name];
  return h("div", { class: "panel tile" }, h("span", { class: "muted" }, label),
    h("strong", {}, values.length ? format(values.at(-1)) : "…"), chart(values, label));
}

/** Returns one alert each for fenced brokers, offline partitions, under-replicated partitions and failed disks. */
export function healthAlerts(cluster) {
  const listNames = (names, total) => `${names.join(", ")}${total > names.length ? " …" : ""}`;
  const failedDisks = cluster.brokers.flatMap((broker) => broker.disks.filter((disk) => disk.offline).map((disk) => `${disk.directory} on broker ${broker.id}`));
  const fenced = cluster.brokers.filter((broker) => broker.fenced).map((broker) => broker.id);
  const alerts = [
    fenced.length && `${fenced.length === 1 ? "Broker" : "Brokers"} ${fenced.join(", ")} ${fenced.length === 1 ? "is" : "are"} offline. Start any stopped broker. If a broker is already running, check its log for the cause.`,
    cluster.offline_count && `${formatCount(cluster.offline_count, "offline partition")} (no leader, so clients cannot produce or consume): ${listNames(cluster.offline, cluster.offline_count)}`,
    cluster.under_replicated_count && `${formatCount(cluster.under_replicated_count, "under-replicated partition")}: ${listNames(cluster.under_replicated, cluster.under_replicated_count)}`,
    failedDisks.length && `Failed disks: ${failedDisks.join(", ")}. Check the broker log for the cause.`,
  ];
  return alerts.filter(Boolean).map((text) => h("div", { class: "panel notice", role: "alert" }, text));
}

export function diskUsage({ directory, total_bytes, usable_bytes, offline }) {
  if (offline) return h("div", { class: "critical" }, `${directory}: failed`);
  if (!total_bytes) return h("div", {}, directory);
  const used = total_bytes - usable_bytes;
  return h("div", { title: directory }, h("meter", { value: used / total_bytes, high: 0.85, optimum: 0.3 }), ` ${formatSize(usable_bytes)} free`);
}

export async function overviewView({ main, signal, onError }) {
  await poll(REFRESH_INTERVAL_MS, signal, onError, async () => {
    const overview = await get("overview", {}, signal);
    updateRates(overview.traffic);
    const brokerRow = (broker) => h("tr", {},
      h("td", {}, h("a", { href: `#/brokers/${broker.id}`, title: "Broker configs" }, broker.id), broker.controller ? h("span", { class: "muted" }, " controller") : null),
      h("td", {}, `${broker.host}:${broker.port}`), h("td", {}, broker.rack ?? ""), h("td", {}, broker.fenced ? h("span", { class: "critical" }, "fenced") : broker.disks.map(diskUsage)));
    render(main,
      h("div", { class: "row" }, h("h1", {}, "Overview"), commandButton("barnabas cluster status")),
      healthAlerts(overview),
      h("div", { class: "tiles" },
        h("div", { class: "panel tile" }, h("span", { class: "muted" }, "Topics"), h("strong", {}, h("a", { href: "#/topics" }, formatNumber(overview.topics))),
          h("span", { class: "muted" }, formatCount(overview.partitions, "partition"))),
        rateTile("records_in", "Records in per second", (value) => formatNumber(Math.round(value))),
        rateTile("bytes_in", "Bytes in per second", formatSize),
        rateTile("bytes_out", "Bytes out per second", formatSize)),
      overview.brokers.length > 1 ? h("p", { class: "muted" }, "The rates cover only the broker that serves this console.") : null,
      h("h2", {}, h("a", { href: "#/cluster" }, formatCount(overview.brokers.length, "broker"))),
      h("div", { class: "panel table" }, h("table", {},
        h("thead", {}, h("tr", {}, ["ID", "Address", "Rack", "Disks"].map((label) => h("th", {}, label)))),
        h("tbody", {}, overview.brokers.map(brokerRow)))));
  });
}
