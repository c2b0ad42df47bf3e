// All topics, by what is typed.

import { post } from "./api.js";
import { ask, command, h, show, word } from "./dom.js";
import { list } from "./list.js";
import { count, number } from "./text.js";

export const address = (name, view = "") => `#/topics/${encodeURIComponent(name)}${view && `/${view}`}`;

function create() {
  ask("New topic", [
    ["name", "Name", { required: true, autofocus: true }],
    ["partitions", "Partitions", { type: "number", min: 1, placeholder: "as the cluster has it by default" }],
    ["replication_factor", "Replicas", { type: "number", min: 1, placeholder: "as the cluster has it by default" }],
  ], {
    says: "Create",
    same: ({ name, partitions, replication_factor }) =>
      ["barnabas topic create", word(name || "NAME"), partitions && `-p ${partitions}`, replication_factor && `-r ${replication_factor}`].filter(Boolean).join(" "),
    done: async ({ name, partitions, replication_factor }) => {
      await post("topics", { name, partitions: Number(partitions) || null, replication_factor: Number(replication_factor) || null });
      location.hash = address(name);
    },
  });
}

export async function topics(page) {
  const { main, session, query } = page;
  const state = { search: query.get("search") ?? "", internal: query.get("internal") === "true", from: 0 };
  const { shown, load, change } = list(page, {
    path: "topics",
    state,
    heads: ({ matching }) => [[count(matching, "topic")], ["Partitions", "number"], ["Replicas", "number"]],
    row: (one) => h("tr", {}, h("td", {}, h("a", { href: address(one.name, "records") }, one.name)),
      h("td", { class: "number" }, number(one.partitions)), h("td", { class: "number" }, one.replication_factor)),
    empty: ["No topics yet. The first record makes one:", h("p", {}, command("echo hello | barnabas produce greetings"))],
  });
  show(main,
    h("div", { class: "row" }, h("h1", {}, "Topics"), command("barnabas topic list"),
      session.may_change ? h("button", { class: "primary", onclick: create }, "New topic") : null),
    h("div", { class: "row" },
      h("input", { type: "search", placeholder: "Search  /", "aria-label": "Search topics", value: state.search, autofocus: true, oninput: (event) => change({ search: event.target.value }) }),
      h("label", {}, h("input", { type: "checkbox", checked: state.internal, onchange: (event) => change({ internal: event.target.checked }) }), " Kafka's own too")),
    shown);
  await load();
}
