// The clients of all brokers, with the load that they cause.

import { get, permissions } from "./api.js";
import { badge, checkbox, notice, pageHeader } from "./components.js";
import { h, render } from "./dom.js";
import { formatByteRate, formatNumber, formatRate, formatTime, NO_VALUE } from "./format.js";
import { poll } from "./polling.js";
import { openQuotaDialog } from "./quotas.js";
import { dataTable, mirrorInUrl } from "./table.js";

const REFRESH_INTERVAL_MS = 5000;

/** @param {Child} text */
const detail = (text) => h("div", { class: "muted" }, text);

/** @param {string | null} name */
const nameOrOther = (name) => (name === null ? "(other)" : name || NO_VALUE);

/**
 * @param {Api.Client} client
 * @param {boolean} maySetQuota
 */
function problemsCell({ errors, last_error: last, throttle_ms, exceeded_quota: quota, quota_entity }, maySetQuota) {
  const entity = maySetQuota && quota_entity && { [quota_entity.type]: quota_entity.name };
  if (!last && !quota && !entity) return NO_VALUE;
  return [
    last && [
      badge(`${formatRate(errors)} errors`, "warning", `The latest was at ${formatTime(last.time_ms)}.`),
      detail(`${last.error} (${last.api})`),
    ],
    quota && [
      badge("throttled", "warning", `Its connections wait ${formatNumber(Math.ceil(throttle_ms))} ms per second.`),
      detail(quota),
    ],
    entity &&
      h("button", { class: "link", onclick: () => openQuotaDialog({ entity, values: {} }, () => {}) }, "Set quota…"),
  ];
}

/** @type {Column<Api.Client>} */
const CLIENT_COLUMN = {
  key: "client_id",
  label: "Client ID",
  wrap: true,
  cell: ({ client_id, address }) => [nameOrOther(client_id), address && detail(address)],
};

/**
 * @param {boolean} byPrincipal
 * @param {boolean} maySetQuota
 * @returns {Column<Api.Client>[]}
 */
const columns = (byPrincipal, maySetQuota) => [
  ...(byPrincipal ? [] : [CLIENT_COLUMN]),
  {
    key: "principal",
    label: "User",
    wrap: true,
    cell: ({ principal, software }) => [nameOrOther(principal).replace(/^User:/, ""), software && detail(software)],
  },
  {
    key: "connections",
    label: "Connections",
    number: true,
    optional: true,
    cell: (row) => [
      formatNumber(row.connections),
      row.new_connections >= 1 && detail(`${formatRate(row.new_connections)} new`),
    ],
  },
  { key: "bytes_in", label: "In", number: true, cell: (row) => formatByteRate(row.bytes_in) },
  { key: "bytes_out", label: "Out", number: true, cell: (row) => formatByteRate(row.bytes_out) },
  { key: "requests", label: "Requests", number: true, optional: true, cell: (row) => formatRate(row.requests) },
  { key: "errors", label: "Errors and quotas", wrap: true, cell: (row) => problemsCell(row, maySetQuota) },
];

/** @param {ViewContext} context */
export async function clientListView(context) {
  const { main, signal, query, onError } = context;
  const may = await permissions(context, "cluster");
  const byPrincipal = query.get("by") === "principal";
  /** @param {boolean} checked */
  const regroup = (checked) => {
    mirrorInUrl({ by: checked ? "principal" : "" });
    dispatchEvent(new HashChangeEvent("hashchange"));
  };
  /** @type {Table<Api.Client>} */
  const table = dataTable({
    columns: columns(byPrincipal, may("AlterConfigs")),
    search: "Search clients",
    searchText: (row) => [row.principal, row.client_id, row.address, row.software, row.last_error?.error].join("\n"),
    noun: byPrincipal ? "user" : "client",
    toolbar: [checkbox("Sum by user", byPrincipal, regroup)],
    query,
  });
  const warning = h("div", {});
  render(
    main,
    pageHeader("Clients", { command: `barnabas client list${byPrincipal ? " --by-principal" : ""}` }),
    warning,
    table.element,
    h("p", { class: "muted" }, "Rates cover the last 20 to 40 seconds. (other) sums the clients that have no row."),
  );
  await poll(REFRESH_INTERVAL_MS, signal, onError, async () => {
    const { clients, missing_brokers: missing } = await get("clients", { by_principal: byPrincipal }, signal);
    const lines = missing.map(({ broker, error }) =>
      h("div", {}, `The clients of broker ${broker} are missing: ${error}`),
    );
    render(warning, lines.length > 0 && notice("warning", lines));
    table.setRows(clients);
  });
}
