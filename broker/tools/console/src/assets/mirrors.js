// Mirrors: the lag, the remaining time and the problems of each mirror, and the clients of both clusters.

import { get } from "./api.js";
import { badge, emptyState, notice, section, statTile, tiles } from "./components.js";
import { h, render } from "./dom.js";
import { formatByteRate, formatCount, formatDuration, formatNumber, formatSize, NO_VALUE } from "./format.js";
import { topicUrl } from "./links.js";
import { poll } from "./polling.js";
import { dataTable } from "./table.js";

const REFRESH_INTERVAL_MS = 2000;
const NOTICES_MAX = 5;
const PRODUCERS_MAX = 3;

/** @type {Record<Api.MirrorTopic["state"], [Tone, string]>} */
const STATES = {
  mirroring: ["info", "The topic is a read-only copy."],
  draining: ["warning", "The promotion waits for the last records of the source."],
  stopping: ["warning", "The topic is about to become writable."],
  stopped: ["ok", "The topic is writable and no longer mirrored."],
  failed: ["critical", "The topic is read-only and no longer mirrored."],
  fenced: ["warning", "A failback blocks the clients while it checks the topic."],
  truncating: ["warning", "The topic discards the records that the source lacks."],
  repairing: ["warning", "Producers wait while the late records of the source are appended."],
  returning: ["warning", "The topic is read-only while its new records are copied to the source."],
  returned: ["info", "The topic is read-only, because its clients have returned to the source."],
};

/** @type {Record<Api.MirrorLocation, [Tone, string]>} */
const LOCATIONS = {
  both: ["critical", "Clients use both clusters."],
  source: ["warning", "Clients use the source."],
  unknown: ["neutral", "The source has not been observed for long enough."],
  destination: ["ok", "Clients use only this cluster."],
  idle: ["neutral", "No client has used either cluster recently."],
};

/** @type {Record<Api.MirrorGroup["state"], Tone>} */
const GROUP_TONES = { synced: "info", moved: "ok", behind: "warning", unknown: "neutral", diverged: "critical" };

/** @param {number} ms */
const formatAgo = (ms) => (ms < 1000 ? "now" : `${formatDuration(Math.round(ms / 1000))} ago`);

/** @param {Api.MirrorWrites} writes */
function formatWrites({ last_write_ms: ms, producers }) {
  const names = producers.slice(0, PRODUCERS_MAX).join(", ") + (producers.length > PRODUCERS_MAX ? ", …" : "");
  return [ms !== null && formatAgo(ms), names].filter(Boolean).join(": ") || NO_VALUE;
}

/** @param {Api.MirrorGroupActivity} activity */
const formatActivity = ({ has_members, commit_age_ms: ms }) =>
  [has_members && "members", ms !== null && `commit ${formatAgo(ms)}`].filter(Boolean).join(", ") || NO_VALUE;

/** @type {Column<{location: Api.MirrorLocation}>} */
const LOCATION_COLUMN = {
  key: "location",
  label: "Active in",
  value: ({ location }) => Object.keys(LOCATIONS).indexOf(location),
  cell: ({ location }) => badge(location, ...LOCATIONS[location]),
};

/** @param {Api.MirrorProgress} progress */
const formatLag = ({ lag }) => (lag === null ? "unknown" : formatNumber(lag));

/** @param {Api.MirrorProgress} progress */
const formatTimeLeft = ({ remaining_ms: ms }) => formatDuration(ms === null ? null : Math.ceil(ms / 1000));

/** @type {Column<Api.MirrorTopic & Api.MirrorTopicUse & {mirror: string}>[]} */
const COLUMNS = [
  { key: "topic", label: "Topic", wrap: true, cell: ({ topic }) => h("a", { href: topicUrl(topic) }, topic) },
  { key: "mirror", label: "Mirror", optional: true },
  { key: "state", label: "State", cell: ({ state }) => badge(state, ...STATES[state]) },
  { key: "partition_count", label: "Partitions", number: true, optional: true },
  { key: "lag", label: "Lag", number: true, cell: formatLag },
  { key: "remaining_ms", label: "Time left", number: true, optional: true, cell: formatTimeLeft },
  LOCATION_COLUMN,
  { label: "Source writes", wrap: true, optional: true, cell: ({ source }) => formatWrites(source) },
  { label: "Writes here", wrap: true, optional: true, cell: ({ destination }) => formatWrites(destination) },
];

/** @type {Column<Api.MirrorGroup & {mirror: string}>[]} */
const GROUP_COLUMNS = [
  { key: "group", label: "Group", wrap: true },
  { key: "mirror", label: "Mirror", optional: true },
  {
    key: "state",
    label: "Offsets",
    cell: ({ state, reason, is_left_behind }) =>
      is_left_behind ? badge("left behind", "critical") : badge(state, GROUP_TONES[state], reason),
  },
  LOCATION_COLUMN,
  { label: "On the source", optional: true, cell: ({ source }) => formatActivity(source) },
  { label: "Here", optional: true, cell: ({ destination }) => formatActivity(destination) },
];

/** @param {Api.MirrorReadiness} readiness */
function readinessTile({ is_ready, topics, groups }) {
  /** @param {{location: Api.MirrorLocation}[]} rows */
  const onSource = (rows) => rows.filter(({ location }) => location === "source" || location === "both").length;
  const detail = `${formatCount(onSource(topics), "topic")}, ${formatCount(onSource(groups), "group")}`;
  if (onSource(topics) + onSource(groups) > 0) return statTile("Source", "In use", { detail });
  return is_ready
    ? statTile("Source", "Unused", { tone: "ok" })
    : statTile("Source", "Not verified", { detail: "Run barnabas mirror readiness" });
}

/** @param {Api.Mirror} mirror */
function topicRows({ mirror, topics, readiness }) {
  const byName = new Map(topics.map((topic) => [topic.topic, topic]));
  return readiness.topics.flatMap((use) => {
    const topic = byName.get(use.topic);
    return topic ? [{ mirror, ...topic, ...use }] : [];
  });
}

/** @param {Api.Mirror} mirror */
function summary(mirror) {
  const { topics, problems, notes } = mirror;
  const writable = topics.filter(({ state }) => state === "stopped").length;
  const notices = [
    ...problems.map((message) => notice("critical", message)),
    ...notes.map((message) => notice("warning", message)),
  ];
  const omitted = notices.length - NOTICES_MAX;
  return section(
    `Mirror ${mirror.mirror}`,
    {},
    tiles(
      statTile("Lag", formatLag(mirror), { detail: mirror.lag !== null && `${formatSize(mirror.lag_bytes)} to copy` }),
      statTile("Time left", formatTimeLeft(mirror), { detail: formatByteRate(mirror.bytes_per_second) }),
      statTile("Topics", formatNumber(topics.length), { detail: `${formatNumber(writable)} writable` }),
      statTile("Synced groups", formatNumber(mirror.groups)),
      readinessTile(mirror.readiness),
    ),
    notices.slice(0, NOTICES_MAX),
    omitted > 0 && notice("warning", `Run barnabas doctor to see ${formatCount(omitted, "more message")}.`),
  );
}

/** @param {TabContext} context */
export async function mirrorsTab({ body, setHeader, signal, onError }) {
  const top = h("div", {});
  const sort = "location";
  const table = dataTable({
    id: "topics",
    columns: COLUMNS,
    sort,
    search: "Search topics",
    empty: "No topic is mirrored.",
  });
  const groups = dataTable({
    id: "groups",
    columns: GROUP_COLUMNS,
    sort,
    search: "Search groups",
    empty: "No group is synced.",
  });
  const topicSection = section("Topics", {}, table.element);
  const groupSection = section("Groups", {}, groups.element);
  topicSection.hidden = true;
  groupSection.hidden = true;
  setHeader({ command: "barnabas mirror list" });
  render(body, top, topicSection, groupSection);
  await poll(REFRESH_INTERVAL_MS, signal, onError, async () => {
    const { mirrors } = await get("mirrors", {}, signal);
    topicSection.hidden = mirrors.length === 0;
    groupSection.hidden = mirrors.length === 0;
    render(
      top,
      mirrors.length > 0
        ? mirrors.map(summary)
        : emptyState("There are no mirrors. Run barnabas mirror create to copy the topics of another cluster."),
    );
    table.setRows(mirrors.flatMap(topicRows));
    groups.setRows(mirrors.flatMap(({ mirror, readiness }) => readiness.groups.map((it) => ({ mirror, ...it }))));
  });
}
