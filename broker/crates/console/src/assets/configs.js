// Viewing and editing the configs of a topic or a broker.

import { get, post } from "./api.js";
import { commandButton, h, openFormDialog, render, shellQuote } from "./dom.js";
import { formatCount } from "./format.js";

export async function brokerView(context, id) {
  const container = h("div", {});
  render(context.main, h("div", { class: "row" }, h("h1", {}, `Broker ${id}`)), container);
  await configsTable({ ...context, container }, `brokers/${id}`, `--broker ${id}`, "broker");
}

/**
 * Renders the configs of the resource at the API path `path`. `cliSelector` names the resource in CLI commands.
 * `overrideSource` is the `source` of a config that is set on the resource itself.
 */
export async function configsTable(context, path, cliSelector, overrideSource) {
  const { container, session, signal } = context;
  const configs = await get(`${path}/configs`, {}, signal);
  const alter = async (values) => {
    await post(`${path}/configs`, values);
    await configsTable(context, path, cliSelector, overrideSource);
  };
  const edit = (config) => openFormDialog(config.name, [["value", "Value", { value: config.value ?? "", autofocus: true }]], {
    description: config.documentation,
    submitLabel: "Save",
    toCommand: ({ value }) => `barnabas config set ${cliSelector} ${shellQuote(`${config.name}=${value}`)}`,
    onSubmit: ({ value }) => alter({ [config.name]: value }),
  });
  const row = (config) => h("tr", {},
    h("td", {}, h("strong", {}, config.name), h("div", { class: "muted" }, config.documentation)),
    h("td", { class: "value mono" }, config.value ?? (config.sensitive ? "(hidden)" : "")),
    h("td", {}, config.source === overrideSource ? "override" : h("span", { class: "muted" }, config.source.replaceAll("_", " "))),
    h("td", { class: "number" }, session.writable && !config.read_only
      ? [h("button", { onclick: () => edit(config) }, "Edit"), config.source === overrideSource ? [" ", h("button", { onclick: () => alter({ [config.name]: null }).catch(context.onError) }, "Reset")] : null]
      : null));
  const tableBody = h("tbody", {});
  const applyFilter = (text) => {
    const matches = configs.filter((config) => `${config.name} ${config.documentation ?? ""}`.toLowerCase().includes(text.toLowerCase()));
    // Overrides come first and defaults last, because users usually look for the values that were changed.
    const rank = (config) => (config.source === "default") - (config.source === overrideSource);
    render(tableBody, matches.sort((a, b) => rank(a) - rank(b)).map(row));
  };
  applyFilter("");
  render(container,
    h("div", { class: "row" },
      h("input", { type: "search", placeholder: "Search  /", "aria-label": "Search configs", oninput: (event) => applyFilter(event.target.value) }),
      h("span", { class: "muted" }, formatCount(configs.filter((config) => config.source === overrideSource).length, "override")),
      commandButton(`barnabas config get ${cliSelector}`)),
    h("div", { class: "panel table" }, h("table", {}, tableBody)));
}
