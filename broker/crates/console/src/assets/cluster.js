// The cluster view: brokers, the controller quorum, lagging replicas and reassignments.

import { get } from "./api.js";
import { commandButton, h, render } from "./dom.js";
import { formatCount, formatDuration, formatNumber, formatSize } from "./format.js";
import { diskUsage, healthAlerts } from "./overview.js";
import { poll } from "./polling.js";
import { topicUrl } from "./topics.js";

const REFRESH_INTERVAL_MS = 2000;

// A healthy controller contacts the leader several times within this period.
const LAST_CONTACT_MAX_MS = 1000;
// A lag up to this number of entries is normal, because entries are in flight.
const QUORUM_LAG_MAX = 100;

const table = (columns, rows) => h("div", { class: "panel table" }, h("table", {},
  h("thead", {}, h("tr", {}, columns.map(([label, className]) => h("th", { class: className }, label)))),
  h("tbody", {}, rows)));

const partitionLink = ({ topic, partition }) => h("a", { href: topicUrl(topic, "partitions") }, `${topic}-${partition}`);

function brokerRow(broker) {
  return h("tr", {},
    h("td", {}, h("a", { href: `#/brokers/${broker.id}`, title: "Broker configs" }, broker.id)),
    h("td", {}, `${broker.host}:${broker.port}`), h("td", {}, broker.rack ?? ""),
    h("td", {}, broker.fenced ? h("span", { class: "critical" }, "fenced") : "online"),
    h("td", { class: "number" }, formatNumber(broker.leader_count)), h("td", { class: "number" }, formatNumber(broker.replicas)),
    h("td", { class: `number ${broker.in_sync < broker.replicas ? "critical" : ""}` }, formatNumber(broker.in_sync)),
    h("td", {}, broker.disks.map(diskUsage)));
}

function controllerRow({ leader }, member, isVoter) {
  const isOutOfContact = member.last_contact_ms === null || member.last_contact_ms > LAST_CONTACT_MAX_MS;
  const state = () => {
    if (member.id === leader) return "active";
    if (leader === null) return "unknown";
    if (isOutOfContact) return h("span", { class: "critical" }, member.last_contact_ms === null ? "no contact" : `no contact for ${formatDuration(member.last_contact_ms / 1000)}`);
    return isVoter ? "follower" : "observer";
  };
  return h("tr", {}, h("td", {}, member.id), h("td", {}, state()),
    h("td", { class: `number ${member.lag > QUORUM_LAG_MAX ? "critical" : ""}` }, formatNumber(member.lag)));
}

function laggingReplicaRow(replica) {
  const progress = replica.leader_bytes > 0 && replica.bytes !== null ? Math.min(1, replica.bytes / replica.leader_bytes) : null;
  return h("tr", {}, h("td", {}, partitionLink(replica)), h("td", {}, `broker ${replica.broker}`),
    h("td", {}, progress === null ? h("span", { class: "muted" }, "unknown") : [h("meter", { value: progress }), ` ${formatSize(replica.bytes)} of ${formatSize(replica.leader_bytes)}`]));
}

const reassignmentRow = (reassignment) => h("tr", {}, h("td", {}, partitionLink(reassignment)), h("td", {}, reassignment.replicas.join(", ")),
  h("td", {}, reassignment.adding.join(", ")), h("td", {}, reassignment.removing.join(", ")));

export async function clusterView({ main, signal, onError }) {
  await poll(REFRESH_INTERVAL_MS, signal, onError, async () => {
    const cluster = await get("cluster", {}, signal);
    const { quorum, reassignments, lagging_replicas: lagging } = cluster;
    render(main,
      h("div", { class: "row" }, h("h1", {}, "Cluster"), commandButton("barnabas cluster status --watch")),
      quorum && quorum.leader === null ? h("div", { class: "panel notice", role: "alert" }, "No active controller. Topics, configs and partition leaders cannot change until a majority of the controllers is online.") : null,
      healthAlerts(cluster),
      h("h2", {}, formatCount(cluster.brokers.length, "broker")),
      table([["ID"], ["Address"], ["Rack"], ["State"], ["Leaders", "number"], ["Replicas", "number"], ["In-sync replicas", "number"], ["Disks"]], cluster.brokers.map(brokerRow)),
      quorum && [
        h("div", { class: "row section" }, h("h2", {}, formatCount(quorum.voters.length, "controller")), commandButton("barnabas cluster quorum")),
        table([["ID"], ["State"], ["Lag (entries)", "number"]],
          [...quorum.voters.map((member) => controllerRow(quorum, member, true)), ...quorum.observers.map((member) => controllerRow(quorum, member, false))]),
      ],
      h("div", { class: "row section" }, h("h2", {}, "Reassignments and lagging replicas"), commandButton("barnabas cluster reassign")),
      lagging.length ? table([["Partition"], ["Lagging replica"], ["Progress"]], lagging.map(laggingReplicaRow)) : null,
      reassignments?.length ? table([["Partition"], [cluster.reassignment_count > reassignments.length ? `Target replicas (${formatNumber(cluster.reassignment_count)} reassignments in total)` : "Target replicas"], ["Adding"], ["Removing"]], reassignments.map(reassignmentRow)) : null,
      !lagging.length && !reassignments?.length ? h("div", { class: "panel empty" }, "No reassignments in progress and no lagging replicas.") : null);
  });
}
