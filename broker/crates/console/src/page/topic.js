// One topic: its records, partitions and configs.

import { get, post } from "./api.js";
import { ask, command, h, show, word } from "./dom.js";
import { configs } from "./configs.js";
import { records } from "./records.js";
import { number, size } from "./text.js";
import { address } from "./topics.js";

const VIEWS = { records: ["Records", records], partitions: ["Partitions", partitions], configs: ["Configs", (page, name) => configs(page, `topics/${encodeURIComponent(name)}`, `--topic ${word(name)}`, "topic")] };

export async function topic(page, name, open = "records") {
  const tab = ([key, [label]]) => h("a", { href: address(name, key), "aria-current": key === open ? "page" : null }, label);
  const drop = () => ask(`Delete ${name}?`, [["typed", "Its name, to be sure", { required: true, autofocus: true }]], {
    about: "All its records go with it, for good.",
    says: "Delete",
    same: () => `barnabas topic delete ${word(name)}`,
    danger: true,
    done: async ({ typed }) => {
      if (typed !== name) throw new Error("that is another name");
      await post(`topics/${encodeURIComponent(name)}/delete`);
      location.hash = "#/topics";
    },
  });
  const inner = h("div", {});
  show(page.main,
    h("div", { class: "row" }, h("h1", {}, name), page.session.may_change ? h("button", { class: "danger", onclick: drop }, "Delete") : null),
    h("div", { class: "tabs" }, Object.entries(VIEWS).map(tab)),
    inner);
  const view = VIEWS[open] ?? VIEWS.records;
  await view[1]({ ...page, inner }, name);
}

async function partitions({ inner, signal }, name) {
  const said = await get(`topics/${encodeURIComponent(name)}`, {}, signal);
  const row = (one) => {
    const missing = one.replicas.filter((id) => !one.in_sync.includes(id));
    return h("tr", {},
      h("td", {}, h("a", { href: `${address(name, "records")}?partition=${one.partition}` }, one.partition)),
      h("td", {}, one.leader ?? h("span", { class: "wrong" }, "none")),
      h("td", {}, one.replicas.join(", "), missing.length ? h("span", { class: "wrong" }, ` (not in sync: ${missing.join(", ")})`) : null),
      h("td", { class: "number" }, one.start_offset === null ? "" : number(one.start_offset)),
      h("td", { class: "number" }, one.end_offset === null ? "" : number(one.end_offset)),
      h("td", { class: "number" }, size(one.size_bytes)));
  };
  const heads = [["Partition"], ["Leader"], ["Replicas"], ["First offset", "number"], ["End", "number"], ["Size", "number"]];
  show(inner,
    h("div", { class: "row" }, command(`barnabas topic describe ${word(name)}`)),
    h("div", { class: "panel table" }, h("table", {},
      h("thead", {}, h("tr", {}, heads.map(([label, kind]) => h("th", { class: kind }, label)))),
      h("tbody", {}, said.partitions.map(row)))));
}
