// One consumer group: its lag, partitions, members and configs.

import { get, permissions, post } from "./api.js";
import { badge, emptyState, notice, pageHeader, section, statTile, tiles } from "./components.js";
import { openFormDialog } from "./dialog.js";
import { commandButton, h, render, shellOperand, shellQuote } from "./dom.js";
import { capitalize, formatCount, formatDuration, formatNumber, NO_VALUE, partitionName } from "./format.js";
import { causeBadge, formatLag, formatTimeLag, groupStateBadge } from "./groups.js";
import { topicUrl } from "./links.js";
import { CHARTS, loadCharts } from "./load.js";
import { poll } from "./polling.js";
import { openResetOffsetsDialog } from "./reset-offsets.js";
import { openSkipDialog } from "./skip-record.js";
import { dataTable } from "./table.js";

/** @typedef {Api.PartitionLag & {topic: string, consumer: string | null, problem: boolean}} PartitionRow */

const REFRESH_INTERVAL_MS = 3000;
const TREND_WINDOW_MS = 30_000;

/** @type {[string, string]} */
const PARENT = ["Groups", "#/groups"];

/**
 * Describes how the lag changed recently. A sample without a lag was taken during an outage.
 * @param {Api.History | null} history
 */
function lagTrend(history) {
  const samples = history?.time_ms.map((time, index) => ({ time, lag: history.lag[index] })) ?? [];
  const last = samples.at(-1);
  if (!last?.lag) return null;
  const first = samples.find(({ time, lag }) => lag !== null && time >= last.time - TREND_WINDOW_MS);
  if (!first || first.lag === null) return null;
  const seconds = (last.time - first.time) / 1000;
  if (seconds < 2) return null;
  const catchUpRate = (first.lag - last.lag) / seconds;
  if (catchUpRate > 0)
    return `Decreasing by ${formatNumber(Math.ceil(catchUpRate))}/s, about ${formatDuration(last.lag / catchUpRate)} to catch up`;
  return catchUpRate < 0 ? `Increasing by ${formatNumber(Math.ceil(-catchUpRate))}/s` : "Steady";
}

/**
 * Returns one row per partition, with its topic and a description of its consumer.
 * @param {Api.Group} group
 */
function partitionRows(group) {
  /** @type {Map<string | null, string>} */
  const members = new Map(group.members.map((member) => [member.member, `${member.client_id} at ${member.host}`]));
  /** @param {Api.PartitionLag} partition */
  const consumer = (partition) =>
    members.get(partition.member) ?? (partition.members > 0 ? formatCount(partition.members, "member") : null);
  /** @param {Api.PartitionLag} partition */
  const isProblem = (partition) => (group.lag.causes ?? []).some((it) => it.problem && it.cause === partition.cause);
  return group.lag.topics.flatMap(({ topic, partitions }) =>
    partitions.map((row) => ({ ...row, topic, consumer: consumer(row), problem: isProblem(row) })),
  );
}

/**
 * Explains one cause of the lag, with the commands for the next steps.
 * @param {Api.LagCause} cause
 * @param {PartitionRow[]} rows
 */
function causeNotice(cause, rows) {
  const { partition, partitions, message, steps } = cause;
  const stuck = cause.cause === "stuck" && rows.find((row) => partitionName(row) === partition);
  return notice(
    cause.problem ? "warning" : "neutral",
    h("div", {}, causeBadge(cause), " ", h("strong", {}, partition, partitions > 1 && ` and ${partitions - 1} more`)),
    h(
      "p",
      {},
      `${capitalize(message)}. `,
      stuck && h("a", { href: recordsUrl(stuck) }, "Show the next records"),
      cause.cause === "blocked" && h("a", { href: "#/cluster/transactions" }, "Show the open transactions"),
    ),
    steps.map(({ purpose, command }) => h("p", { class: "step" }, `${capitalize(purpose)}:`, commandButton(command))),
  );
}

/** @param {PartitionRow} row */
const recordsUrl = (row) =>
  `${topicUrl(row.topic, "records")}?partition=${row.partition}${row.committed_offset === null ? "" : `&from=${row.committed_offset}`}`;

/**
 * @param {false | ((row: PartitionRow) => void)} onReset
 * @returns {Column<PartitionRow>[]}
 */
const partitionColumns = (onReset) => [
  {
    key: "name",
    label: "Partition",
    wrap: true,
    value: partitionName,
    cell: (row) => h("a", { href: recordsUrl(row), title: "Show the next records of this group" }, partitionName(row)),
  },
  { key: "committed_offset", label: "Committed", number: true },
  { key: "end_offset", label: "End offset", number: true, optional: true },
  {
    key: "lag",
    label: "Lag",
    number: true,
    cell: (row) =>
      row.leaderless ? badge("offline", "critical", "The partition's leader is unavailable.") : formatNumber(row.lag),
  },
  { key: "time_lag_ms", label: "Time lag", number: true, optional: true, cell: formatTimeLag },
  {
    key: "cause",
    label: "Cause",
    cell: ({ cause, problem }) => (cause ? badge(cause, problem ? "warning" : "neutral") : NO_VALUE),
  },
  { key: "consumer", label: "Consumer", optional: true, wrap: true },
  ...(onReset
    ? [
        {
          label: "",
          number: true,
          cell: (/** @type {PartitionRow} */ row) =>
            h(
              "button",
              { class: "link", "aria-label": `Reset ${partitionName(row)}`, onclick: () => onReset(row) },
              "Reset…",
            ),
        },
      ]
    : []),
];

/** @param {Api.Member} member */
const assignmentLines = ({ assigned }) =>
  Object.entries(assigned).map(([topic, numbers]) => `${topic}: ${numbers.toSorted((a, b) => a - b).join(", ")}`);

/** @type {Column<Api.Member & {lag: number | null}>[]} */
const MEMBER_COLUMNS = [
  { key: "client_id", label: "Client ID", wrap: true },
  { key: "host", label: "Host" },
  {
    key: "member",
    label: "Member ID",
    optional: true,
    wrap: true,
    cell: ({ member, instance }) => [
      h("span", { class: "mono" }, member),
      instance && h("div", { class: "muted" }, `Static member ${instance}`),
    ],
  },
  {
    key: "assigned",
    label: "Assigned partitions",
    wrap: true,
    value: (member) => assignmentLines(member).join(" "),
    cell: (member) =>
      assignmentLines(member).length ? assignmentLines(member).map((line) => h("div", {}, line)) : "none",
  },
  { key: "lag", label: "Lag", number: true, optional: true },
];

/**
 * @param {Api.Group} group
 * @param {PartitionRow[]} partitions
 */
function memberRows(group, partitions) {
  const lags = new Map();
  for (const { member, lag } of partitions) if (lag !== null) lags.set(member, (lags.get(member) ?? 0) + lag);
  return group.members.map((member) => ({ ...member, lag: lags.get(member.member) ?? null }));
}

/** @param {Api.Config[] | null} configs */
function configTable(configs) {
  if (configs === null)
    return emptyState("The configs are unavailable. They require the DescribeConfigs permission on this group.");
  /** @type {Column<Api.Config>[]} */
  const columns = [
    { label: "Config", wrap: true, value: ({ name }) => name },
    { label: "Value", wrap: true, value: ({ readable, value }) => readable ?? value },
  ];
  return dataTable({ columns, rows: configs, empty: "This group has no config overrides." }).element;
}

/** @param {Api.Group} group */
function isKeyOrdered({ type, configs }) {
  const config = configs?.find(({ name }) => name === "barnabas.share.key.order.enable");
  return type === "share" && config?.value?.toLowerCase() === "true";
}

/** @param {Api.Group} group */
function openDeleteDialog(group) {
  const name = group.group;
  const preview = () => {
    if (group.members.length > 0)
      throw new Error(
        `The group has ${formatCount(group.members.length, "active member")}. Stop all consumers of the group first.`,
      );
    /** @type {Column<Api.TopicLag>[]} */
    const columns = [
      { label: "Topic", wrap: true, value: ({ topic }) => topic },
      { label: "Partitions", number: true, value: ({ partitions }) => partitions.length },
      { label: "Lag", number: true, value: ({ lag }) => lag },
    ];
    return [
      h(
        "p",
        {},
        "The group's offsets for these topics are deleted. A consumer that uses this group ID again starts at the position that its offset reset policy selects.",
      ),
      dataTable({ columns, rows: group.lag.topics, pageSize: 10, empty: "The group has no offsets." }).element,
    ];
  };
  openFormDialog(`Delete group ${name}`, [], {
    submitLabel: "Delete group",
    danger: true,
    preview,
    confirmText: name,
    success: `Deleted group ${name}.`,
    toCommand: () => `barnabas group delete ${shellOperand(name)}`,
    onSubmit: async () => {
      await post("group/delete", { group: name });
      location.hash = PARENT[1];
    },
  });
}

/**
 * @param {Api.Group} group
 * @param {() => void} onDeleted
 */
function openDeleteOffsetsDialog({ group, lag }, onDeleted) {
  const options = lag.topics.map(({ topic }) => topic);
  openFormDialog(`Delete offsets of ${group}`, [{ name: "topic", label: "Topic", type: "select", options }], {
    description: "If the group consumes this topic again, its offset reset policy selects where it starts.",
    submitLabel: "Delete offsets",
    danger: true,
    confirmText: group,
    success: "Deleted the offsets.",
    toCommand: ({ topic }) => `barnabas group delete-offsets --topic=${shellQuote(topic)} ${shellOperand(group)}`,
    onSubmit: async ({ topic }) => {
      await post("group/delete", { group, topic });
      onDeleted();
    },
  });
}

/**
 * @param {ViewContext} context
 * @param {string} name
 */
export async function groupView(context, name) {
  const { main, signal, onError } = context;
  const may = await permissions(context, "group", name);
  /** @type {Api.Group | null} */
  let group = null;
  /** @type {Api.History | null} */
  let history = null;
  /** @param {PartitionRow | null} partition */
  const reset = (partition) => group && openResetOffsetsDialog(group, partition, () => refresh().catch(onError));
  const [state, summary, configs] = [h("span", {}), h("div", {}), h("div", {})];
  const body = h("div", {}, h("div", { class: "panel loading" }, "Loading…"));
  const charts = loadCharts(context, { group: name }, [CHARTS.lag, CHARTS.timeLag]);
  const partitionTable = dataTable({
    id: "partitions",
    columns: partitionColumns(may("Read") && reset),
    sort: "name",
    search: "Search partitions",
    noun: "partition",
    empty: "The group has no committed offsets or assigned partitions.",
  });
  const memberTable = dataTable({
    id: "members",
    columns: MEMBER_COLUMNS,
    sort: "client_id",
    empty: "The group has no active members.",
  });
  const resetButton = h("button", { disabled: true, onclick: () => reset(null) }, "Reset offsets…");
  const skip = () => group && openSkipDialog(group, () => refresh().catch(onError));
  const skipButton = h("button", { disabled: true, onclick: skip }, "Skip a record…");
  const deleteOffsets = () => group && openDeleteOffsetsDialog(group, () => refresh().catch(onError));
  const offsetsButton = h("button", { disabled: true, onclick: deleteOffsets }, "Delete offsets…");
  const deleteButton = h(
    "button",
    { class: "danger", disabled: true, onclick: () => group && openDeleteDialog(group) },
    "Delete…",
  );
  const refresh = async () => {
    const isFirst = group === null;
    group = await get("group", { group: name }, signal);
    const partitions = partitionRows(group);
    const offline = partitions.filter(({ leaderless }) => leaderless).length;
    resetButton.disabled = deleteButton.disabled = false;
    skipButton.disabled = group.type === "share";
    offsetsButton.disabled = partitions.length === 0;
    render(state, groupStateBadge(group.state));
    render(
      summary,
      offline > 0 &&
        notice("warning", `The lag of ${formatCount(offline, "partition")} is unknown because no leader is available.`),
      (group.lag.causes ?? []).map((cause) => causeNotice(cause, partitions)),
      tiles(
        statTile("Lag", formatLag(group.lag.lag, offline > 0), { detail: lagTrend(history) }),
        statTile("Time lag", formatTimeLag(group.lag), { detail: "Oldest unread record" }),
        statTile("Members", formatNumber(group.members.length), {
          detail: group.assignor && `Assignor: ${group.assignor}`,
        }),
        statTile("Topics", formatNumber(group.lag.topics.length), {
          detail: formatCount(partitions.length, "partition"),
        }),
        statTile("Type", group.type ?? NO_VALUE, { detail: isKeyOrdered(group) ? "In key order" : "" }),
      ),
    );
    partitionTable.setRows(partitions);
    memberTable.setRows(memberRows(group, partitions));
    render(configs, configTable(group.configs));
    if (isFirst) {
      render(
        body,
        summary,
        section("Lag history", { actions: charts.rangeSelect }, charts.element),
        section("Members", {}, memberTable.element),
        section("Partitions", { command: `barnabas group lag ${shellOperand(name)}` }, partitionTable.element),
        section("Configs", { command: `barnabas config get --group ${shellQuote(name)}` }, configs),
      );
    }
  };
  render(
    main,
    pageHeader(name, {
      parent: PARENT,
      badges: state,
      command: `barnabas group describe ${shellOperand(name)}`,
      actions: [
        may("Read") && resetButton,
        may("Read") && skipButton,
        may("Delete") && offsetsButton,
        may("Delete") && deleteButton,
      ],
    }),
    body,
  );
  /** @param {Api.Load} load */
  const onLoad = (load) => {
    history = load.history;
  };
  await Promise.all([charts.start(onLoad), poll(REFRESH_INTERVAL_MS, signal, onError, refresh)]);
}
