// Viewing and editing the configs of a topic or a broker.

import { get, post } from "./api.js";
import { badge, notice } from "./components.js";
import { openFormDialog } from "./dialog.js";
import { commandButton, h, render, shellQuote } from "./dom.js";
import { dataTable } from "./table.js";

/**
 * The names of the sources from which a resource inherits a value.
 * @type {Partial<Record<Api.Config["source"], string>>}
 */
const SOURCES = { all_brokers: "cluster-wide", file: "static" };

/** @param {Api.Config} config */
function valueCell({ value, readable, sensitive }) {
  if (value === null) return h("span", { class: "muted" }, sensitive ? "hidden" : "not set");
  return readable ? [readable, h("div", { class: "muted mono optional" }, value)] : h("span", { class: "mono" }, value);
}

/** @param {string} name */
function unitHint(name) {
  if (/\.(ms|seconds|minutes|hours)$/.test(name)) return "A plain number, or a duration such as 7 days, 12h or 30 min";
  return /\.bytes(\.per\.second)?$/.test(name) ? "A number of bytes, or a size such as 256 MiB" : null;
}

/**
 * Renders the configs of the resource at the API path `path`. `cliSelector` names the resource in CLI commands.
 * `overrideSource` is the `source` of a config that is set on the resource itself. `onChange` runs after a change.
 * @param {ViewContext & {container: HTMLElement, may: May, onChange?: () => void}} context
 * @param {`${"topics" | "brokers"}/${string}`} path
 * @param {string} cliSelector
 * @param {"topic" | "broker"} overrideSource
 */
export async function configsTable({ container, may, signal, query, onChange }, path, cliSelector, overrideSource) {
  /** @param {Api.Config} config */
  const isOverride = (config) => config.source === overrideSource;
  const load = async () => table.setRows(await get(`${path}/configs`, {}, signal));
  /**
   * @param {string} name
   * @param {string | null} value
   */
  const alter = async (name, value) => {
    await post(`${path}/configs`, { [name]: value });
    onChange?.();
    await load();
  };
  /** @param {Api.Config} config */
  const current = (config) => config.readable ?? config.value ?? (config.sensitive ? "hidden" : "not set");
  // Only an exact readable value starts with a digit.
  /** @param {Api.Config} config */
  const editable = (config) => (/^\d/.test(config.readable ?? "") ? config.readable : (config.value ?? ""));
  /**
   * @param {Api.Config} config
   * @param {string | null} value
   * @param {string} target
   */
  const warn = async (config, value, target) => {
    const warnings = await post(`${path}/configs/check`, { [config.name]: value });
    if (warnings.length === 0) return null;
    return [h("p", {}, `The value changes from ${current(config)} to ${target}.`), notice("warning", warnings)];
  };
  /** @param {Api.Config} config */
  const edit = (config) =>
    openFormDialog(
      config.name,
      [{ name: "value", label: "Value", value: editable(config), hint: unitHint(config.name), autofocus: true }],
      {
        description: config.documentation,
        submitLabel: "Save",
        warn: ({ value }) => {
          const unit = /^\d+$/.test(value.trim()) ? ` ${config.name.split(".").pop()}` : "";
          return warn(config, value, value ? value + unit : "an empty value");
        },
        toCommand: ({ value }) => `barnabas config set ${cliSelector} ${shellQuote(`${config.name}=${value}`)}`,
        onSubmit: ({ value }) => alter(config.name, value),
        success: `Changed ${config.name}.`,
      },
    );
  /** @param {Api.Config} config */
  const reset = (config) =>
    openFormDialog(`Reset ${config.name}?`, [], {
      description: `This removes the override (${current(config)}), so that the ${overrideSource} inherits the value from the cluster's configuration or the default.`,
      submitLabel: "Reset",
      warn: () => warn(config, null, "the inherited value"),
      toCommand: () => `barnabas config set ${cliSelector} --unset ${shellQuote(config.name)}`,
      onSubmit: () => alter(config.name, null),
      success: `Reset ${config.name}.`,
    });
  /** @param {Api.Config} config */
  const actions = (config) =>
    config.read_only
      ? null
      : [
          isOverride(config) ? [h("button", { onclick: () => reset(config) }, "Reset"), " "] : null,
          h("button", { onclick: () => edit(config) }, "Edit"),
        ];
  /** @type {Table<Api.Config>} */
  const table = dataTable({
    columns: [
      {
        key: "name",
        label: "Config",
        wrap: true,
        cell: (config) => [
          h("strong", {}, config.name),
          h("div", { class: "muted documentation" }, config.documentation),
        ],
      },
      { key: "value", label: "Value", wrap: true, sortable: false, cell: valueCell },
      // Overrides come first and defaults last, because users usually look for the values that were changed.
      {
        key: "source",
        label: "Source",
        optional: true,
        value: (config) => Number(config.source === "default") - Number(isOverride(config)),
        cell: (config) =>
          isOverride(config)
            ? badge("override", "info")
            : h("span", { class: "muted nowrap" }, SOURCES[config.source] ?? config.source),
      },
      ...(may("AlterConfigs") ? [{ number: true, cell: actions }] : []),
    ],
    sort: "source",
    search: "Search configs",
    searchText: (config) => `${config.name} ${config.documentation ?? ""}`,
    noun: "config",
    toolbar: [commandButton(`barnabas config get ${cliSelector} --all`)],
    pageSize: 100,
    query,
  });
  table.element.classList.add("configs");
  render(container, table.element);
  await load().catch((error) => {
    if (error.status !== 403) throw error;
    const resource = overrideSource === "topic" ? "this topic" : "the cluster";
    render(container, notice("warning", `Viewing configs requires the DescribeConfigs permission on ${resource}.`));
  });
}
