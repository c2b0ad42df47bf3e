// The charts of the last hour, for the cluster, a broker, a topic or a group.

import { get } from "./api.js";
import { timeChart } from "./charts.js";
import { notice, select } from "./components.js";
import { h, render } from "./dom.js";
import { formatByteRate, formatCompact, formatMillis, formatRate, formatTime, NO_VALUE } from "./format.js";
import { topicUrl } from "./links.js";
import { poll } from "./polling.js";
import { mirrorInUrl } from "./table.js";

/**
 * `series` maps the labels to the fields of the history. `empty` is shown if none of the samples has a value.
 * @typedef {{title: string, series: Record<string, Api.Series>, format: Formatter, hint?: string, empty?: string, max?: number}} Chart
 */
/** @typedef {{broker?: string, topic?: string, group?: string}} Subject */

// The brokers take a sample at this interval.
const LOAD_INTERVAL_MS = 5000;

/** @type {Choice[]} */
const RANGES = [
  [5, "5 min"],
  [15, "15 min"],
  [60, "1 hour"],
];

/** @type {Formatter} */
const formatPercent = (fraction) => (typeof fraction === "number" ? `${Math.round(fraction * 100)}%` : NO_VALUE);

/** @satisfies {Record<string, Chart>} */
export const CHARTS = {
  throughput: {
    title: "Throughput",
    series: { In: "bytes_in", Out: "bytes_out" },
    format: formatByteRate,
    hint: "Bytes from producers and to consumers, without replication",
  },
  records: { title: "Records", series: { In: "records_in" }, format: formatRate },
  latency: {
    title: "Produce latency",
    series: { p99: "produce_p99_ms", p50: "produce_p50_ms" },
    format: formatMillis,
    hint: "The time to respond to a Produce request. The overview shows the slowest broker.",
    empty: "No Produce requests",
  },
  disk: {
    title: "Disk usage",
    series: { Fullest: "disk_fullest", Average: "disk_average" },
    format: formatPercent,
    max: 1,
  },
  totalLag: {
    title: "Consumer lag",
    series: { "All groups": "lag" },
    format: formatCompact,
    hint: "Records after the committed offsets",
    empty: "Unknown. A partition is offline, or ACLs hide a group or topic.",
  },
  lag: { title: "Lag", series: { Records: "lag" }, format: formatCompact, empty: "Unknown" },
  timeLag: {
    title: "Time lag",
    series: { "Oldest unread record": "time_lag_ms" },
    format: formatMillis,
    empty: "Unknown",
  },
};

/** @type {Column<Api.BusyTopic>[]} */
export const TOPIC_COLUMNS = [
  { label: "Topic", wrap: true, cell: ({ topic }) => h("a", { href: topicUrl(topic) }, topic) },
  { label: "Records in", number: true, optional: true, cell: (row) => formatRate(row.records_in) },
  { label: "In", number: true, cell: (row) => formatByteRate(row.bytes_in) },
  { label: "Out", number: true, cell: (row) => formatByteRate(row.bytes_out) },
];

/** @param {number[]} ids */
export const brokerList = (ids) => `${ids.length === 1 ? "broker" : "brokers"} ${ids.join(", ")}`;

/**
 * Returns the notices about the brokers and charts that are missing from a response of /api/load.
 * @param {Api.Load} load
 * @param {Subject} subject
 */
function coverageNotices(load, { topic, group }) {
  const resource = group ? "the group and all its topics" : topic ? "the topic" : "the cluster";
  /** @type {(tone: Tone, ids: number[], reason: string) => Child} */
  const omitted = (tone, ids, reason) =>
    ids.length > 0 && notice(tone, `The load figures omit ${brokerList(ids)}${reason}`);
  return [
    load.history === null && notice("neutral", `The charts require Describe permission on ${resource}.`),
    omitted("warning", load.unreachable_brokers, ", which did not respond."),
    omitted(
      "neutral",
      load.brokers_without_history,
      ". A broker records its load only if it has an HTTP listener (barnabas.http.listeners).",
    ),
    omitted(
      "neutral",
      load.brokers_at_limit,
      `. A broker keeps a history only for its ${group ? "most lagging groups" : "busiest topics"}. Use Prometheus for the others.`,
    ),
    load.history !== null &&
      load.short_histories.map(({ broker, time_ms }) =>
        notice(
          "neutral",
          `Broker ${broker} has no samples before ${formatTime(time_ms).slice(11, 19)}, because it has crashed or is new.`,
        ),
      ),
  ];
}

/**
 * Returns the charts of `subject` as `{element, rangeSelect, start}`. `start` keeps them current, and passes each response
 * to its argument.
 * @param {ViewContext} context
 * @param {Subject} subject
 * @param {Chart[]} definitions
 */
export function loadCharts({ signal, onError, query }, subject, definitions) {
  const charts = definitions.map((chart) => timeChart({ ...chart, series: Object.keys(chart.series) }, signal));
  const coverage = h("div", {});
  const grid = h(
    "div",
    { class: charts.length % 2 ? "charts" : "charts pairs" },
    charts.map(({ element }) => element),
  );
  let minutes = Number(query.get("minutes")) || 60;
  /** @type {Api.Load | null} */
  let load = null;
  const show = () => {
    if (load === null) return;
    const { history, unreachable_brokers, brokers_without_history, brokers_at_limit } = load;
    grid.hidden = history === null;
    if (history === null) return;
    const end = history.time_ms.at(-1) ?? 0;
    const start = history.time_ms.findIndex((time) => time >= end - minutes * 60_000);
    const isIncomplete = [...unreachable_brokers, ...brokers_without_history, ...brokers_at_limit].length > 0;
    const noSamples = isIncomplete ? "No history is available" : subject.topic ? "No traffic was recorded" : undefined;
    for (const [index, { series, empty }] of definitions.entries()) {
      const columns = Object.values(series).map((field) => history[field].slice(start));
      charts[index].setData(history.time_ms.slice(start), columns, history.time_ms.length ? empty : noSamples);
    }
  };
  const rangeSelect = select("Time range", RANGES, minutes, (value) => {
    minutes = Number(value);
    mirrorInUrl({ minutes });
    show();
  });
  /** @param {(load: Api.Load) => void} [onLoad] */
  const start = (onLoad) =>
    poll(LOAD_INTERVAL_MS, signal, onError, async () => {
      load = await get("load", subject, signal);
      render(coverage, coverageNotices(load, subject));
      show();
      onLoad?.(load);
    });
  return { element: h("div", {}, coverage, grid), rangeSelect, start };
}
