// Groups of consumers: how far behind they are, who is in them, and having one go on elsewhere.

import { get, post } from "./api.js";
import { chart, command, h, show, word } from "./dom.js";
import { every } from "./every.js";
import { list } from "./list.js";
import { count, duration, fromInput, isLocal, number, zone } from "./text.js";
import { address as topicAddress } from "./topics.js";

const PAUSE = 3000;

// What was seen of each group while this page was open: its lag over time.
const HISTORY = 200;
const seen = new Map();

function remember(name, lag) {
  const past = seen.get(name) ?? [];
  past.push({ at: Date.now(), lag });
  if (past.length > HISTORY) past.shift();
  seen.set(name, past);
  return past;
}

/** Where the lag goes, by the last half minute. */
function trend(past) {
  const last = past.at(-1);
  const first = past.find((one) => one.at >= last.at - 30_000);
  const seconds = (last.at - first.at) / 1000;
  if (last.lag === 0 || seconds < 2) return "";
  const less = (first.lag - last.lag) / seconds;
  if (less > 0) return `${number(Math.ceil(less))} a second less: caught up in ${duration(last.lag / less)}`;
  return less < 0 ? `${number(Math.ceil(-less))} a second more` : "stays";
}

export const address = (group) => `#/groups/${encodeURIComponent(group)}`;
const known = (value) => (value === null || value === undefined ? "" : number(value));

// Where nobody leads a partition it is not known how much of it waits.
const lagOf = (one) => (one.unserved ? `${known(one.lag)}+` : known(one.lag));

export async function groups(page) {
  const { main, query } = page;
  const state = { search: query.get("search") ?? "", from: 0 };
  const { shown, load, change } = list(page, {
    path: "groups",
    state,
    heads: ({ matching }) => [[count(matching, "group")], ["State"], ["Type"], ["Lag", "number"]],
    row: (one) => h("tr", {}, h("td", {}, h("a", { href: address(one.group) }, one.group)),
      h("td", {}, one.state ?? ""), h("td", {}, one.type ?? one.protocol), h("td", { class: "number" }, lagOf(one))),
    empty: "No group reads anything yet.",
  });
  show(main,
    h("div", { class: "row" }, h("h1", {}, "Groups"), command("barnabas group list")),
    h("div", { class: "row" }, h("input", { type: "search", placeholder: "Search  /", "aria-label": "Search groups", value: state.search, oninput: (event) => change({ search: event.target.value }) })),
    shown);
  await load();
}

/** First it is shown where the group would go on, then it does. One that has read nothing yet is asked of which topic. */
function seek(name, hasRead, done) {
  const places = [["start", "The first record"], ["end", "The end"], ["offset", "An offset"], ["time", `A time (${zone()})`]];
  const to = h("select", { "aria-label": "Where to" }, places.map(([value, label]) => h("option", { value }, label)));
  const time = h("input", { type: "datetime-local", step: 1, hidden: true, "aria-label": "Time" });
  const offset = h("input", { type: "number", min: 0, hidden: true, "aria-label": "Offset" });
  const topic = h("input", { placeholder: "Topic", hidden: hasRead, "aria-label": "Topic" });
  const preview = h("div", {});
  const equivalent = h("div", {});
  const error = h("p", { class: "error", role: "alert" });
  const go = h("button", { class: "primary" }, "Go on there");
  const exact = { time, offset };
  const wanted = () => ({ time: `@${fromInput(time.value)}`, offset: offset.value })[to.value] ?? to.value;
  const typed = () => ({ time: isLocal() ? `${time.value} --zone local` : time.value, offset: offset.value })[to.value] ?? to.value;
  const asked = () => ({ group: name, to: wanted(), topic: topic.value || null });
  const guarded = (work) => async (event) => {
    event?.preventDefault();
    error.textContent = "";
    try {
      await work();
    } catch (failure) {
      go.disabled = true;
      error.textContent = failure.message;
    }
  };
  const look = guarded(async () => {
    for (const [name, field] of Object.entries(exact)) field.hidden = to.value !== name;
    go.disabled = exact[to.value]?.value === "" || (!hasRead && topic.value === "");
    if (go.disabled) return show(preview), show(equivalent);
    show(equivalent, command(`barnabas group seek ${word(name)} --to ${typed()}${hasRead ? "" : ` --topic ${word(topic.value)}`}`));
    const moves = await post("group/seek", { ...asked(), dry_run: true });
    show(preview, h("table", {}, h("thead", {}, h("tr", {}, h("th", {}, "Partition"), h("th", { class: "number" }, "Now"), h("th", { class: "number" }, "Then"))),
      h("tbody", {}, moves.map((one) => h("tr", {}, h("td", {}, `${one.topic}-${one.partition}`),
        h("td", { class: "number" }, known(one.committed_offset)), h("td", { class: "number" }, number(one.new_offset)))))));
  });
  const submit = guarded(async () => {
    await post("group/seek", asked());
    dialog.close();
    done();
  });
  const dialog = h("dialog", { onclose: () => dialog.remove() }, h("form", { onsubmit: submit },
    h("h2", {}, `Where should ${name} go on?`), h("div", { class: "row" }, topic, to, time, offset), preview, equivalent, error,
    h("div", { class: "actions" }, h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"), go)));
  for (const field of [topic, to, time, offset]) field.addEventListener("change", look);
  document.body.append(dialog);
  dialog.showModal();
  look();
}

const rows = (heads, cells) => h("div", { class: "panel table" }, h("table", {},
  h("thead", {}, h("tr", {}, heads.map((head) => h("th", {}, head)))),
  h("tbody", {}, cells.map((row) => h("tr", {}, row.map((cell) => h("td", {}, cell)))))));

export async function group({ main, session, signal, failed }, name) {
  const draw = async () => {
    const said = await get("group", { group: name }, signal);
    const past = remember(name, said.lag?.lag ?? 0);
    const lags = past.map((one) => one.lag);
    const partitions = (said.lag?.topics ?? []).flatMap((topic) => topic.partitions);
    const hasRead = partitions.some((one) => one.committed_offset !== null);
    const lag = { lag: said.lag?.lag, unserved: partitions.some((one) => one.unserved) };
    const members = new Map(said.members.map((one) => [one.member, one]));
    const named = (member) => `${member.client_id} at ${member.host}`;
    const readers = (one) => (members.has(one.member) ? named(members.get(one.member)) : one.members > 0 ? count(one.members, "member") : "");
    const reads = (member) => Object.entries(member.assigned).map(([topic, numbers]) => `${topic}:${numbers.join(",")}`).join(" ");
    const row = (topic) => (one) => h("tr", {},
      h("td", {}, h("a", { href: `${topicAddress(topic, "records")}?partition=${one.partition}${one.committed_offset === null ? "" : `&from=${one.committed_offset}`}` }, `${topic}-${one.partition}`)),
      h("td", { class: "number" }, known(one.committed_offset)), h("td", { class: "number" }, known(one.end_offset)),
      h("td", { class: "number" }, known(one.lag)), h("td", {}, readers(one)));
    const heads = [["Partition"], ["Read up to", "number"], ["End", "number"], ["Lag", "number"], ["Read by"]];
    show(main,
      h("div", { class: "row" }, h("h1", {}, name), command(`barnabas group lag ${word(name)}`),
        session.may_change ? h("button", { onclick: () => seek(name, hasRead, () => draw().catch(failed)) }, "Go on elsewhere…") : null),
      h("div", { class: "tiles" },
        h("div", { class: "panel tile" }, h("span", { class: "quiet" }, "Lag"), h("strong", {}, lagOf(lag) || "none"), chart(lags, `Lag in the last ${duration((past.at(-1).at - past[0].at) / 1000)}`, HISTORY),
          h("span", { class: "quiet" }, trend(past))),
        h("div", { class: "panel tile" }, h("span", { class: "quiet" }, said.type ? `State of the ${said.type} group` : "State"), h("strong", {}, said.state), h("span", { class: "quiet" }, count(said.members.length, "member")))),
      h("h2", {}, "Partitions"),
      h("div", { class: "panel table" }, h("table", {},
        h("thead", {}, h("tr", {}, heads.map(([label, kind]) => h("th", { class: kind }, label)))),
        h("tbody", {}, (said.lag?.topics ?? []).flatMap((topic) => topic.partitions.map(row(topic.topic)))))),
      said.members.length === 0 ? null : [h("h2", {}, "Members"), rows(["Member", "Reads"], said.members.map((one) => [named(one), reads(one) || "nothing"]))],
      h("div", { class: "row" }, h("h2", {}, "Configs"), command(`barnabas config get --group ${word(name)}`)),
      said.configs.length === 0 ? h("p", { class: "quiet" }, "Nothing is set for this group.") : rows(["Config", "Value"], said.configs.map((one) => [one.name, one.value ?? ""])));
  };
  await every(PAUSE, signal, failed, draw);
}
