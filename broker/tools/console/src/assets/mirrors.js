// Mirrors: the lag, the remaining time and the problems of each mirror and its topics.

import { get } from "./api.js";
import { badge, emptyState, notice, section, statTile, tiles } from "./components.js";
import { h, render } from "./dom.js";
import { formatByteRate, formatCount, formatDuration, formatNumber, formatSize } from "./format.js";
import { topicUrl } from "./links.js";
import { poll } from "./polling.js";
import { dataTable } from "./table.js";

const REFRESH_INTERVAL_MS = 2000;
const NOTICES_MAX = 5;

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
];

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
    ),
    notices.slice(0, NOTICES_MAX),
    omitted > 0 && notice("warning", `Run barnabas doctor to see ${formatCount(omitted, "more message")}.`),
  );
}

/** @param {TabContext} context */
export async function mirrorsTab({ body, setHeader, signal, onError }) {
  const top = h("div", {});
  const table = dataTable({ columns: COLUMNS, sort: "topic", search: "Search topics", empty: "No topic is mirrored." });
  const topicSection = section("Topics", {}, table.element);
  topicSection.hidden = true;
  setHeader({ command: "barnabas mirror list" });
  render(body, top, topicSection);
  await poll(REFRESH_INTERVAL_MS, signal, onError, async () => {
    const { mirrors } = await get("mirrors", {}, signal);
    topicSection.hidden = mirrors.length === 0;
    render(
      top,
      mirrors.length > 0
        ? mirrors.map(summary)
        : emptyState("There are no mirrors. Run barnabas mirror create to copy the topics of another cluster."),
    );
    table.setRows(mirrors.flatMap(({ mirror, topics }) => topics.map((topic) => ({ mirror, ...topic }))));
  });
}
