// The view of one topic, with tabs for its records, partitions and configs.

import { get, post } from "./api.js";
import { commandButton, h, openFormDialog, render, shellQuote } from "./dom.js";
import { configsTable } from "./configs.js";
import { formatNumber, formatSize } from "./format.js";
import { recordsTab } from "./records.js";
import { topicUrl } from "./topics.js";

const TABS = {
  records: ["Records", recordsTab],
  partitions: ["Partitions", partitionsTab],
  configs: ["Configs", (context, name) => configsTable(context, `topics/${encodeURIComponent(name)}`, `--topic ${shellQuote(name)}`, "topic")],
};

export async function topicView(context, name, activeTab = "records") {
  const tabLink = ([key, [label]]) => h("a", { href: topicUrl(name, key), "aria-current": key === activeTab ? "page" : null }, label);
  const confirmDelete = () => openFormDialog(`Delete topic ${name}?`, [["confirmation", "Type the topic name to confirm", { required: true, autofocus: true }]], {
    description: "This permanently deletes the topic and all of its records.",
    submitLabel: "Delete",
    toCommand: () => `barnabas topic delete ${shellQuote(name)}`,
    danger: true,
    onSubmit: async ({ confirmation }) => {
      if (confirmation !== name) throw new Error(`The name does not match. Type ${name} to confirm.`);
      await post(`topics/${encodeURIComponent(name)}/delete`);
      location.hash = "#/topics";
    },
  });
  const container = h("div", {});
  render(context.main,
    h("div", { class: "row" }, h("h1", {}, name), context.session.writable ? h("button", { class: "danger", onclick: confirmDelete }, "Delete") : null),
    h("div", { class: "tabs" }, Object.entries(TABS).map(tabLink)),
    container);
  const tab = TABS[activeTab] ?? TABS.records;
  await tab[1]({ ...context, container }, name);
}

async function partitionsTab({ container, signal }, name) {
  const topic = await get(`topics/${encodeURIComponent(name)}`, {}, signal);
  const row = (partition) => {
    const outOfSync = partition.replicas.filter((id) => !partition.in_sync.includes(id));
    return h("tr", {},
      h("td", {}, h("a", { href: `${topicUrl(name, "records")}?partition=${partition.partition}` }, partition.partition)),
      h("td", {}, partition.leader ?? h("span", { class: "critical" }, "none")),
      h("td", {}, partition.replicas.join(", "), outOfSync.length ? h("span", { class: "critical" }, ` (not in ISR: ${outOfSync.join(", ")})`) : null),
      h("td", { class: "number" }, partition.start_offset === null ? "" : formatNumber(partition.start_offset)),
      h("td", { class: "number" }, partition.end_offset === null ? "" : formatNumber(partition.end_offset)),
      h("td", { class: "number" }, formatSize(partition.size_bytes)));
  };
  const columns = [["Partition"], ["Leader"], ["Replicas"], ["Start offset", "number"], ["End offset", "number"], ["Size", "number"]];
  render(container,
    h("div", { class: "row" }, commandButton(`barnabas topic describe ${shellQuote(name)}`)),
    h("div", { class: "panel table" }, h("table", {},
      h("thead", {}, h("tr", {}, columns.map(([label, className]) => h("th", { class: className }, label)))),
      h("tbody", {}, topic.partitions.map(row)))));
}
