// Configs of a topic or a broker: what they are for, what was set, and setting them.

import { get, post } from "./api.js";
import { ask, command, h, show, word } from "./dom.js";
import { count } from "./text.js";

export async function broker(page, id) {
  const inner = h("div", {});
  show(page.main, h("div", { class: "row" }, h("h1", {}, `Broker ${id}`)), inner);
  await configs({ ...page, inner }, `brokers/${id}`, `--broker ${id}`, "broker");
}

/** `own` is the source of those that are set on this very thing. */
export async function configs(page, path, name, own) {
  const { inner, session, signal } = page;
  const said = await get(`${path}/configs`, {}, signal);
  const set = async (values) => {
    await post(`${path}/configs`, values);
    await configs(page, path, name, own);
  };
  const change = (one) => ask(one.name, [["value", "Value", { value: one.value ?? "", autofocus: true }]], {
    about: one.documentation,
    says: "Set",
    same: ({ value }) => `barnabas config set ${name} ${word(`${one.name}=${value}`)}`,
    done: ({ value }) => set({ [one.name]: value }),
  });
  const row = (one) => h("tr", {},
    h("td", {}, h("strong", {}, one.name), h("div", { class: "quiet" }, one.documentation)),
    h("td", { class: "value mono" }, one.value ?? (one.sensitive ? "(hidden)" : "")),
    h("td", {}, one.source === own ? "set here" : h("span", { class: "quiet" }, one.source.replaceAll("_", " "))),
    h("td", { class: "number" }, session.may_change && !one.read_only
      ? [h("button", { onclick: () => change(one) }, "Change"), one.source === own ? [" ", h("button", { onclick: () => set({ [one.name]: null }).catch(page.failed) }, "Reset")] : null]
      : null));
  const table = h("tbody", {});
  const look = (text) => {
    const wanted = said.filter((one) => `${one.name} ${one.documentation ?? ""}`.toLowerCase().includes(text.toLowerCase()));
    // What somebody has set is why people look.
    const rank = (one) => (one.source === "default") - (one.source === own);
    show(table, wanted.sort((one, other) => rank(one) - rank(other)).map(row));
  };
  look("");
  show(inner,
    h("div", { class: "row" },
      h("input", { type: "search", placeholder: "Search  /", "aria-label": "Search configs", oninput: (event) => look(event.target.value) }),
      h("span", { class: "quiet" }, `${count(said.filter((one) => one.source === own).length, "config")} set here`),
      command(`barnabas config get ${name}`)),
    h("div", { class: "panel table" }, h("table", {}, table)));
}
