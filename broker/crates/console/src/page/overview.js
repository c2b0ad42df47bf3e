// The cluster at a glance, as it is now.

import { get } from "./api.js";
import { chart, command, h, show } from "./dom.js";
import { every } from "./every.js";
import { count, number, size } from "./text.js";

const PAUSE = 2000;

// Kept while other views are open, so that the charts go on where they were.
const rates = { records_in: [], bytes_in: [], bytes_out: [] };
let before = null;

function measure(traffic) {
  const now = performance.now();
  if (before && now - before.at > 100) {
    const seconds = (now - before.at) / 1000;
    for (const [name, values] of Object.entries(rates)) {
      values.push(Math.max(0, traffic[name] - before.traffic[name]) / seconds);
      if (values.length > 60) values.shift();
    }
  }
  before = { at: now, traffic };
}

function rate(name, label, text) {
  const values = rates[name];
  return h("div", { class: "panel tile" }, h("span", { class: "quiet" }, label),
    h("strong", {}, values.length ? text(values.at(-1)) : "…"), chart(values, label));
}

export function unhealthy(said) {
  const named = (places, all) => `${places.join(", ")}${all > places.length ? " …" : ""}`;
  const broken = said.brokers.flatMap((one) => one.disks.filter((disk) => disk.offline).map((disk) => `${disk.directory} of broker ${one.id}`));
  const away = said.brokers.filter((one) => one.fenced).map((one) => one.id);
  const lines = [
    away.length && `${away.length === 1 ? "Broker" : "Brokers"} ${away.join(", ")} ${away.length === 1 ? "is" : "are"} away: start what has stopped; the log of one that runs says what it waits for`,
    said.offline_count && `${count(said.offline_count, "partition")} without a leader, so neither written nor read: ${named(said.offline, said.offline_count)}`,
    said.under_replicated_count && `${count(said.under_replicated_count, "partition")} with fewer replicas in sync than wanted: ${named(said.under_replicated, said.under_replicated_count)}`,
    broken.length && `Failed disks: ${broken.join(", ")}; the log of the broker says why`,
  ];
  return lines.filter(Boolean).map((line) => h("div", { class: "panel notice", role: "alert" }, line));
}

export function disk({ directory, total_bytes, usable_bytes, offline }) {
  if (offline) return h("div", { class: "wrong" }, `${directory}: failed`);
  if (!total_bytes) return h("div", {}, directory);
  const used = total_bytes - usable_bytes;
  return h("div", { title: directory }, h("meter", { value: used / total_bytes, high: 0.85, optimum: 0.3 }), ` ${size(usable_bytes)} free`);
}

export async function overview({ main, signal, failed }) {
  await every(PAUSE, signal, failed, async () => {
    const said = await get("overview", {}, signal);
    measure(said.traffic);
    const row = (one) => h("tr", {},
      h("td", {}, h("a", { href: `#/brokers/${one.id}`, title: "Its configs" }, one.id), one.controller ? h("span", { class: "quiet" }, " controller") : null),
      h("td", {}, `${one.host}:${one.port}`), h("td", {}, one.rack ?? ""), h("td", {}, one.fenced ? h("span", { class: "wrong" }, "away") : one.disks.map(disk)));
    show(main,
      h("div", { class: "row" }, h("h1", {}, "Overview"), command("barnabas cluster status")),
      unhealthy(said),
      h("div", { class: "tiles" },
        h("div", { class: "panel tile" }, h("span", { class: "quiet" }, "Topics"), h("strong", {}, h("a", { href: "#/topics" }, number(said.topics))),
          h("span", { class: "quiet" }, count(said.partitions, "partition"))),
        rate("records_in", "Records in, a second", (value) => number(Math.round(value))),
        rate("bytes_in", "In, a second", size),
        rate("bytes_out", "Out, a second", size)),
      said.brokers.length > 1 ? h("p", { class: "quiet" }, "Rates are those of the broker that has this page.") : null,
      h("h2", {}, h("a", { href: "#/cluster" }, count(said.brokers.length, "broker"))),
      h("div", { class: "panel table" }, h("table", {},
        h("thead", {}, h("tr", {}, ["Id", "Address", "Rack", "Disks"].map((name) => h("th", {}, name)))),
        h("tbody", {}, said.brokers.map(row)))));
  });
}
