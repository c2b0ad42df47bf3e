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
  promoting: ["warning", "The topic is about to become writable, and its producers wait."],
  writable: ["ok", "The topic is no longer mirrored."],
  failed: ["critical", "The topic is read-only and no longer mirrored."],
  resyncing: ["warning", "The topic discards the records that the source lacks."],
  repairing: ["warning", "Producers wait while the late records of the source are appended."],
  returning: ["warning", "The topic is read-only while its new records are copied to the source."],
  returned: ["info", "The topic is read-only, because its clients have returned to the source."],
};

/** @type {Record<Api.MirrorTopic["source"], [Tone, string]>} */
const SOURCE_USES = {
  active: ["warning", "Producers use the source."],
  unknown: ["neutral", "The source has not been observed for long enough."],
  fenced: ["info", "The source rejects all writes, so its producers cannot be seen."],
  idle: ["ok", "No producer has used the source recently."],
};

/** @type {Record<Api.MirrorGroup["state"], Tone>} */
const GROUP_TONES = { synced: "info", moved: "ok", behind: "warning", unknown: "neutral", diverged: "critical" };

/** @param {number} ms */
const formatAgo = (ms) => (ms < 1000 ? "now" : `${formatDuration(Math.round(ms / 1000))} ago`);

/** @param {Api.MirrorTopic} topic */
const formatProducers = ({ producers }) =>
  producers.slice(0, PRODUCERS_MAX).join(", ") + (producers.length > PRODUCERS_MAX ? ", …" : "") || NO_VALUE;

/** @param {Api.MirrorGroupActivity} activity */
const formatActivity = ({ has_members, commit_age_ms: ms }) =>
  [has_members && "members", ms !== null && `commit ${formatAgo(ms)}`].filter(Boolean).join(", ") || NO_VALUE;

/** @param {Api.MirrorProgress} progress */
const formatLag = ({ lag }) => (lag === null ? "unknown" : formatNumber(lag));

/** @param {Api.MirrorProgress} progress */
const formatTimeLeft = ({ remaining_ms: ms }) => formatDuration(ms === null ? null : Math.ceil(ms / 1000));

/** @type {Column<Api.MirrorTopic & {mirror: string}>[]} */
const COLUMNS = [
  { key: "topic", label: "Topic", wrap: true, cell: ({ topic }) => h("a", { href: topicUrl(topic) }, topic) },
  { key: "mirror", label: "Mirror", optional: true },
  { key: "state", label: "State", cell: ({ state }) => badge(state, ...STATES[state]) },
  { key: "partition_count", label: "Partitions", number: true, optional: true },
  { key: "lag", label: "Lag", number: true, cell: formatLag },
  { key: "remaining_ms", label: "Time left", number: true, optional: true, cell: formatTimeLeft },
  {
    key: "source",
    label: "Source",
    value: ({ source }) => Object.keys(SOURCE_USES).indexOf(source),
    cell: ({ source }) => badge(source, ...SOURCE_USES[source]),
  },
  { label: "Producers on the source", wrap: true, optional: true, cell: formatProducers },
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
  { label: "On the source", optional: true, cell: ({ source }) => formatActivity(source) },
  { label: "Here", optional: true, cell: ({ destination }) => formatActivity(destination) },
];

/** @param {Api.Mirror} mirror */
const groupsOf = ({ mirror, sync }) => (sync?.offsets.listed ?? []).map((group) => ({ mirror, ...group }));

/** @param {Api.Mirror} mirror */
function sourceTile(mirror) {
  const topics = mirror.topics.filter(({ source }) => source === "active").length;
  const groups = groupsOf(mirror).filter(({ source, is_left_behind }) => source.has_members || is_left_behind).length;
  const detail = `${formatCount(topics, "topic")}, ${formatCount(groups, "group")}`;
  if (topics + groups > 0) return statTile("Source", "In use", { detail });
  return mirror.is_source_unused
    ? statTile("Source", "Unused", { tone: "ok" })
    : statTile("Source", "Not verified", { detail: "Run barnabas mirror wait --idle 5m" });
}

/** @param {Api.Mirror} mirror */
function summary(mirror) {
  const { topics, problems, notes } = mirror;
  const writable = topics.filter(({ state }) => state === "writable").length;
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
      statTile("Synced groups", formatNumber(mirror.sync?.offsets.synced_at_ms ? mirror.sync.offsets.groups : null)),
      sourceTile(mirror),
    ),
    notices.slice(0, NOTICES_MAX),
    omitted > 0 && notice("warning", `Run barnabas doctor to see ${formatCount(omitted, "more message")}.`),
  );
}

/** @param {TabContext} context */
export async function mirrorsTab({ body, setHeader, signal, onError }) {
  const top = h("div", {});
  const table = dataTable({
    id: "topics",
    columns: COLUMNS,
    sort: "source",
    search: "Search topics",
    empty: "No topic is mirrored.",
  });
  const groups = dataTable({
    id: "groups",
    columns: GROUP_COLUMNS,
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
    table.setRows(mirrors.flatMap(({ mirror, topics }) => topics.map((topic) => ({ mirror, ...topic }))));
    groups.setRows(mirrors.flatMap(groupsOf));
  });
}
