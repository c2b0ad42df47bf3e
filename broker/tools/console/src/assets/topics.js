// The topic list and the dialog that creates a topic.

import { get, permissions, post } from "./api.js";
import { badge, checkbox, pageHeader } from "./components.js";
import { openFormDialog } from "./dialog.js";
import { commandButton, h, render, shellArguments, shellQuote } from "./dom.js";
import { formatByteRate, formatNumber, formatRate, formatSize, NO_VALUE } from "./format.js";
import { topicUrl } from "./links.js";
import { poll } from "./polling.js";
import { mirrorInUrl, tableFrame } from "./table.js";

const REFRESH_INTERVAL_MS = 5000;

/**
 * The tone, label and explanation of each health state.
 * @type {Record<Api.Topic["health"], [Tone, string, string]>}
 */
const HEALTH = {
  healthy: ["ok", "healthy", "Every replica is in sync."],
  under_replicated: ["warning", "under-replicated", "A replica is not in sync."],
  under_min_isr: ["critical", "under min ISR", "Too few replicas are in sync, so writes with acks=all fail."],
  offline: ["critical", "offline", "A partition has no reachable leader, so it cannot be read or written."],
};

/** @param {Api.Topic} topic */
export function healthBadge({ health, affected_partitions: affected, partitions }) {
  const [tone, label, explanation] = HEALTH[health];
  return badge(affected ? `${affected} of ${partitions} ${label}` : label, tone, explanation);
}

/**
 * Formats a total of a topic, and marks it as a lower bound if a partition is missing from it.
 * @param {{partial: boolean}} topic
 * @param {number | null} value
 * @param {Formatter} format
 */
export function formatTotal(topic, value, format) {
  if (value === null || !topic.partial) return format(value);
  return h("span", { title: "Partitions without a reachable leader are not included." }, `≥ ${format(value)}`);
}

/**
 * Returns the [key, value] pairs that the form of a new topic sets. The value is undefined in a line without "=".
 * @param {FormValues} values
 */
function enteredConfigs(values) {
  const common = ["cleanup.policy", "retention.ms", "retention.bytes"]
    .map((key) => [key, values[key].trim()])
    .filter(([, value]) => value);
  const lines = values.configs.split("\n").filter((line) => line.trim());
  return [...common, ...lines.map((line) => line.split(/=(.*)/, 2).map((part) => part.trim()))];
}

function openCreateTopicDialog() {
  const placeholder = "Cluster default";
  /** @param {FormValues} values */
  const hasRetention = (values) => values["cleanup.policy"] !== "compact";
  openFormDialog(
    "Create topic",
    [
      { name: "name", label: "Name", required: true, autofocus: true },
      { name: "partitions", label: "Partitions", type: "number", min: 1, placeholder, half: true },
      { name: "replication_factor", label: "Replication factor", type: "number", min: 1, placeholder, half: true },
      {
        name: "cleanup.policy",
        label: "Cleanup policy",
        type: "select",
        options: [
          ["", placeholder],
          ["delete", "delete: remove old records"],
          ["compact", "compact: keep the last record of each key"],
          "compact,delete",
        ],
      },
      {
        name: "retention.ms",
        label: "Retention time",
        placeholder,
        hint: "Such as 7 days, or -1 for unlimited",
        half: true,
        when: hasRetention,
      },
      {
        name: "retention.bytes",
        label: "Retention size",
        placeholder,
        hint: "Per partition, such as 256 MiB",
        half: true,
        when: hasRetention,
      },
      {
        name: "configs",
        label: "Other configs",
        type: "textarea",
        rows: 2,
        placeholder: "min.insync.replicas=2",
        hint: "One KEY=VALUE per line",
      },
    ],
    {
      submitLabel: "Create",
      toCommand: (values) => {
        const options = [
          values.partitions && `-p ${values.partitions}`,
          values.replication_factor && `-r ${values.replication_factor}`,
          ...enteredConfigs(values).map((pair) => `--set ${shellQuote(pair.join("="))}`),
        ];
        return `barnabas topic create ${shellArguments(values.name || "NAME", options)}`;
      },
      onSubmit: async (values) => {
        const configs = enteredConfigs(values);
        const invalid = configs.find(([key, value]) => !key || value === undefined);
        if (invalid) throw new Error(`Invalid config "${invalid.join("=")}"; expected KEY=VALUE.`);
        await post("topics", {
          name: values.name,
          partitions: Number(values.partitions) || null,
          replication_factor: Number(values.replication_factor) || null,
          configs: Object.fromEntries(configs),
        });
        location.hash = topicUrl(values.name);
      },
      success: ({ name }) => `Created topic ${name}.`,
    },
  );
}

const pending = () => h("span", { class: "muted" }, "…");

/** @type {(cell: (topic: Api.Topic, rate: Api.Traffic) => Child) => (topic: Api.Topic) => Child} */
const detail = (cell) => (topic) => (topic.rate ? cell(topic, topic.rate) : pending());

/** @type {Column<Api.Topic>[]} */
const COLUMNS = [
  { key: "name", label: "Topic", wrap: true, cell: (topic) => h("a", { href: topicUrl(topic.name) }, topic.name) },
  // The metadata alone cannot show that a topic is healthy, because its brokers may be unreachable but not fenced.
  {
    key: "health",
    label: "Health",
    cell: (topic) => (topic.rate || topic.health !== "healthy" ? healthBadge(topic) : pending()),
  },
  {
    key: "size_bytes",
    label: "Size",
    number: true,
    cell: detail((topic) => formatTotal(topic, topic.size_bytes, formatSize)),
  },
  {
    key: "records",
    label: "Records",
    number: true,
    optional: true,
    cell: detail((topic) => formatTotal(topic, topic.records, formatNumber)),
  },
  {
    key: "rate",
    label: "Records in",
    number: true,
    optional: true,
    cell: detail((_, rate) =>
      h(
        "span",
        { class: rate.records_in ? null : "muted", title: formatByteRate(rate.bytes_in) },
        formatRate(rate.records_in),
      ),
    ),
  },
  { key: "partitions", label: "Partitions", number: true, optional: true },
  { key: "replication_factor", label: "Replicas", number: true, optional: true },
  {
    key: "cleanup_policy",
    label: "Cleanup policy",
    optional: true,
    cell: detail((topic) => topic.cleanup_policy ?? NO_VALUE),
  },
];

/** @param {ViewContext} context */
export async function topicListView({ main, session, query, signal, onError }) {
  const may = await permissions({ session, signal }, "topic");
  const state = {
    search: query.get("search") ?? "",
    sort: query.get("sort") ?? "name",
    internal: query.get("internal") === "true",
    unhealthy: query.get("unhealthy") === "true",
    from: 0,
  };
  let pageSize = 0;
  // A change of the search, order or page cancels the requests for the previous one.
  let requests = new AbortController();
  /** @param {boolean} details */
  const load = async (details) => {
    const requestSignal = AbortSignal.any([signal, requests.signal]);
    let response;
    try {
      response = await get("topics", { ...state, details }, requestSignal);
    } catch (error) {
      if (!requestSignal.aborted) throw error;
    }
    if (!response || requestSignal.aborted) return;
    if (state.from > 0 && response.topics.length === 0) return update({});
    pageSize = Math.max(pageSize, response.topics.length);
    frame.show(response.topics, { ...response, pageSize });
    if (!response.details) await load(true);
  };
  // The names appear first, because the details need a request to every broker.
  /** @param {Partial<typeof state>} changes */
  const update = (changes) => {
    requests.abort();
    requests = new AbortController();
    Object.assign(state, { from: 0 }, changes);
    mirrorInUrl({ ...state, from: 0, sort: state.sort === "name" ? "" : state.sort });
    load(false).catch(onError);
  };
  const frame = tableFrame(
    {
      columns: COLUMNS,
      search: "Search topics",
      noun: "topic",
      toolbar: [
        checkbox("Unhealthy only", state.unhealthy, (unhealthy) => update({ unhealthy })),
        checkbox("Internal topics", state.internal, (internal) => update({ internal })),
      ],
      empty: [
        "No topics yet. Produce a record to create one:",
        h("p", {}, commandButton("echo hello | barnabas produce greetings")),
      ],
    },
    state,
    update,
  );
  render(
    main,
    pageHeader("Topics", {
      command: "barnabas topic list",
      actions: may("Create") ? h("button", { class: "primary", onclick: openCreateTopicDialog }, "Create topic") : null,
    }),
    frame.element,
  );
  let refreshes = 0;
  await poll(REFRESH_INTERVAL_MS, signal, onError, () => load(refreshes++ > 0));
}
