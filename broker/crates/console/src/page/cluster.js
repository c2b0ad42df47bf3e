// The cluster itself: who serves, who leads, how full the disks are, and the work that goes on.

import { get } from "./api.js";
import { command, h, show } from "./dom.js";
import { every } from "./every.js";
import { disk, unhealthy } from "./overview.js";
import { count, duration, number, size } from "./text.js";
import { address } from "./topics.js";

const PAUSE = 2000;

// Each is heard of several times in this time, and what is on its way is no lag.
const SILENT = 1000;
const BEHIND = 100;

const table = (heads, rows) => h("div", { class: "panel table" }, h("table", {},
  h("thead", {}, h("tr", {}, heads.map(([label, kind]) => h("th", { class: kind }, label)))),
  h("tbody", {}, rows)));

const place = ({ topic, partition }) => h("a", { href: address(topic, "partitions") }, `${topic}-${partition}`);

function node(one) {
  return h("tr", {},
    h("td", {}, h("a", { href: `#/brokers/${one.id}`, title: "Its configs" }, one.id)),
    h("td", {}, `${one.host}:${one.port}`), h("td", {}, one.rack ?? ""),
    h("td", {}, one.fenced ? h("span", { class: "wrong" }, "away") : "serves"),
    h("td", { class: "number" }, number(one.leads)), h("td", { class: "number" }, number(one.replicas)),
    h("td", { class: `number ${one.in_sync < one.replicas ? "wrong" : ""}` }, number(one.in_sync)),
    h("td", {}, one.disks.map(disk)));
}

function controller({ leader }, one, isVoter) {
  const isSilent = one.silent_ms === null || one.silent_ms > SILENT;
  const state = () => {
    if (one.id === leader) return "active";
    if (leader === null) return "unknown";
    if (isSilent) return h("span", { class: "wrong" }, one.silent_ms === null ? "silent" : `silent for ${duration(one.silent_ms / 1000)}`);
    return isVoter ? "follows" : "follows, has no vote";
  };
  return h("tr", {}, h("td", {}, one.id), h("td", {}, state()),
    h("td", { class: `number ${one.behind > BEHIND ? "wrong" : ""}` }, number(one.behind)));
}

function catchingUp(one) {
  const part = one.leader_bytes > 0 && one.bytes !== null ? Math.min(1, one.bytes / one.leader_bytes) : null;
  return h("tr", {}, h("td", {}, place(one)), h("td", {}, `broker ${one.broker}`),
    h("td", {}, part === null ? h("span", { class: "quiet" }, "nothing is heard of it") : [h("meter", { value: part }), ` ${size(one.bytes)} of ${size(one.leader_bytes)}`]));
}

const move = (one) => h("tr", {}, h("td", {}, place(one)), h("td", {}, one.replicas.join(", ")),
  h("td", {}, one.adding.join(", ")), h("td", {}, one.removing.join(", ")));

export async function cluster({ main, signal, failed }) {
  await every(PAUSE, signal, failed, async () => {
    const said = await get("cluster", {}, signal);
    const { quorum, moves, lacking } = said;
    show(main,
      h("div", { class: "row" }, h("h1", {}, "Cluster"), command("barnabas cluster status --watch")),
      quorum && quorum.leader === null ? h("div", { class: "panel notice", role: "alert" }, "No controller is active: topics, configs and leaders cannot change until most controllers are there") : null,
      unhealthy(said),
      h("h2", {}, count(said.brokers.length, "broker")),
      table([["Id"], ["Address"], ["Rack"], ["State"], ["Leads", "number"], ["Replicas", "number"], ["In sync", "number"], ["Disks"]], said.brokers.map(node)),
      quorum && [
        h("div", { class: "row below" }, h("h2", {}, count(quorum.voters.length, "controller")), command("barnabas cluster quorum")),
        table([["Id"], ["State"], ["Entries behind", "number"]],
          [...quorum.voters.map((one) => controller(quorum, one, true)), ...quorum.observers.map((one) => controller(quorum, one, false))]),
      ],
      h("div", { class: "row below" }, h("h2", {}, "Running work"), command("barnabas cluster reassign")),
      lacking.length ? table([["Partition"], ["Catches up"], ["Has"]], lacking.map(catchingUp)) : null,
      moves?.length ? table([["Partition"], [said.moves_count > moves.length ? `Moves to (${number(said.moves_count)} in all)` : "Moves to"], ["Comes to"], ["Leaves"]], moves.map(move)) : null,
      !lacking.length && !moves?.length ? h("div", { class: "panel empty" }, "No partition moves or catches up.") : null);
  });
}
