// The list of consumer groups. During an outage it shows the available groups and explains which ones are missing.

import { badge, notice, pageHeader } from "./components.js";
import { h, render } from "./dom.js";
import { formatDuration, formatNumber, NO_VALUE } from "./format.js";
import { groupUrl, topicUrl } from "./links.js";
import { paginatedList } from "./list.js";
import { poll } from "./polling.js";

const REFRESH_INTERVAL_MS = 5000;
const LISTED_TOPICS_MAX = 3;

/** @type {Record<string, Tone>} */
const STATE_TONES = { Stable: "ok", Empty: "neutral", Dead: "neutral" };

/**
 * Returns the state of a group. All states without a tone of their own are phases of a rebalance.
 * @param {string} state
 */
export const groupStateBadge = (state) => badge(state, STATE_TONES[state] ?? "warning");

/**
 * Formats a total lag, which is only a lower bound if the end offset of a partition is unavailable.
 * @param {number | null} lag
 * @param {boolean} isPartial
 */
export function formatLag(lag, isPartial) {
  if (!isPartial) return formatNumber(lag);
  return lag === null ? "unknown" : `at least ${formatNumber(lag)}`;
}

/** @param {{time_lag_ms: number | null}} row */
export const formatTimeLag = ({ time_lag_ms }) => formatDuration(time_lag_ms === null ? null : time_lag_ms / 1000);

/** @param {Api.LagCause} cause */
export function causeBadge({ cause, problem, idle_ms, message }) {
  const text = idle_ms === null ? cause : `${cause} for ${formatDuration(idle_ms / 1000)}`;
  return badge(text, problem ? "warning" : "neutral", message);
}

/** @param {Api.GroupRow} row */
function topicLinks({ topics }) {
  const links = topics
    .slice(0, LISTED_TOPICS_MAX)
    .map((topic, index) => [index > 0 && ", ", h("a", { href: topicUrl(topic) }, topic)]);
  return [links, topics.length > LISTED_TOPICS_MAX && ` and ${topics.length - LISTED_TOPICS_MAX} more`];
}

/** @type {Column<Api.GroupRow>[]} */
const COLUMNS = [
  { key: "group", label: "Group", wrap: true, cell: ({ group }) => h("a", { href: groupUrl(group) }, group) },
  { label: "State", cell: ({ state }) => (state ? groupStateBadge(state) : NO_VALUE) },
  {
    key: "cause",
    label: "Cause of lag",
    value: ({ causes }) => causes.map(({ cause }) => cause).join(),
    wrap: true,
    cell: ({ causes }) => (causes.length > 0 ? causes.map((cause) => [causeBadge(cause), " "]) : NO_VALUE),
  },
  { label: "Type", optional: true, value: ({ type, protocol }) => type ?? protocol },
  { label: "Topics", optional: true, wrap: true, cell: topicLinks },
  { key: "members", label: "Members", number: true, optional: true },
  {
    key: "lag",
    label: "Lag",
    number: true,
    cell: ({ lag, leaderless, error }) => (error ? badge("unknown", "warning", error) : formatLag(lag, leaderless)),
  },
  { key: "time_lag_ms", label: "Time lag", number: true, optional: true, cell: formatTimeLag },
];

/** @param {ViewContext} context */
export async function groupListView(context) {
  const { main, signal, onError } = context;
  const warnings = h("div", {});
  const empty = h("span", {});
  /** @param {Api.Get["groups"]} response */
  const onResponse = (response) => {
    const isIncomplete = response.warnings.length > 0;
    render(
      warnings,
      isIncomplete &&
        notice(
          "warning",
          h("strong", {}, "This list is incomplete."),
          response.warnings.map((text) => h("div", {}, text)),
        ),
    );
    empty.textContent = isIncomplete
      ? "The available brokers coordinate no groups."
      : "No consumer groups yet. A group appears when its first consumer starts.";
  };
  const list = paginatedList(context, {
    path: "groups",
    columns: COLUMNS,
    sort: "group",
    search: "Search groups",
    noun: "group",
    empty,
    onResponse,
  });
  render(main, pageHeader("Consumer groups", { command: "barnabas group list" }), warnings, list.element);
  await poll(REFRESH_INTERVAL_MS, signal, onError, list.load);
}
