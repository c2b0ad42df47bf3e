// The searchable topic list and the dialog that creates a topic.

import { post } from "./api.js";
import { commandButton, h, openFormDialog, render, shellQuote } from "./dom.js";
import { formatCount, formatNumber } from "./format.js";
import { paginatedList } from "./list.js";

export const topicUrl = (name, tab = "") => `#/topics/${encodeURIComponent(name)}${tab && `/${tab}`}`;

function openCreateTopicDialog() {
  openFormDialog("Create topic", [
    ["name", "Name", { required: true, autofocus: true }],
    ["partitions", "Partitions", { type: "number", min: 1, placeholder: "Cluster default" }],
    ["replication_factor", "Replication factor", { type: "number", min: 1, placeholder: "Cluster default" }],
  ], {
    submitLabel: "Create",
    toCommand: ({ name, partitions, replication_factor }) =>
      ["barnabas topic create", shellQuote(name || "NAME"), partitions && `-p ${partitions}`, replication_factor && `-r ${replication_factor}`].filter(Boolean).join(" "),
    onSubmit: async ({ name, partitions, replication_factor }) => {
      await post("topics", { name, partitions: Number(partitions) || null, replication_factor: Number(replication_factor) || null });
      location.hash = topicUrl(name);
    },
  });
}

export async function topicListView(context) {
  const { main, session, query } = context;
  const state = { search: query.get("search") ?? "", internal: query.get("internal") === "true", from: 0 };
  const { element, load, update } = paginatedList(context, {
    path: "topics",
    state,
    columns: ({ matching }) => [[formatCount(matching, "topic")], ["Partitions", "number"], ["Replication factor", "number"]],
    row: (topic) => h("tr", {}, h("td", {}, h("a", { href: topicUrl(topic.name, "records") }, topic.name)),
      h("td", { class: "number" }, formatNumber(topic.partitions)), h("td", { class: "number" }, topic.replication_factor)),
    empty: ["No topics yet. Produce a record to create one:", h("p", {}, commandButton("echo hello | barnabas produce greetings"))],
  });
  render(main,
    h("div", { class: "row" }, h("h1", {}, "Topics"), commandButton("barnabas topic list"),
      session.writable ? h("button", { class: "primary", onclick: openCreateTopicDialog }, "Create topic") : null),
    h("div", { class: "row" },
      h("input", { type: "search", placeholder: "Search  /", "aria-label": "Search topics", value: state.search, autofocus: true, oninput: (event) => update({ search: event.target.value }) }),
      h("label", {}, h("input", { type: "checkbox", checked: state.internal, onchange: (event) => update({ internal: event.target.checked }) }), " Show internal topics")),
    element);
  await load();
}
