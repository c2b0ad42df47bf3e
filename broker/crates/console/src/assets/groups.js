// Consumer groups: the list, the lag and members of one group, and the dialog that resets offsets.

import { get, post } from "./api.js";
import { chart, commandButton, h, render, shellQuote } from "./dom.js";
import { formatCount, formatDuration, formatNumber, isLocalTime, parseTimeInput, timeZoneName } from "./format.js";
import { paginatedList } from "./list.js";
import { poll } from "./polling.js";
import { topicUrl } from "./topics.js";

const REFRESH_INTERVAL_MS = 3000;

// The lag samples of each group, collected since the console was loaded.
const LAG_SAMPLES_MAX = 200;
const lagHistory = new Map();

function addLagSample(name, lag) {
  const samples = lagHistory.get(name) ?? [];
  samples.push({ time: Date.now(), lag });
  if (samples.length > LAG_SAMPLES_MAX) samples.shift();
  lagHistory.set(name, samples);
  return samples;
}

/** Describes how the lag changed in the last 30 seconds. */
function lagTrend(samples) {
  const last = samples.at(-1);
  const first = samples.find((sample) => sample.time >= last.time - 30_000);
  const seconds = (last.time - first.time) / 1000;
  if (last.lag === 0 || seconds < 2) return "";
  const catchUpRate = (first.lag - last.lag) / seconds;
  if (catchUpRate > 0) return `Decreasing by ${formatNumber(Math.ceil(catchUpRate))}/s, about ${formatDuration(last.lag / catchUpRate)} to catch up`;
  return catchUpRate < 0 ? `Increasing by ${formatNumber(Math.ceil(-catchUpRate))}/s` : "Steady";
}

export const groupUrl = (group) => `#/groups/${encodeURIComponent(group)}`;
const formatOptional = (value) => (value === null || value === undefined ? "" : formatNumber(value));

// The lag of a leaderless partition is unknown, so "+" marks the total as a lower bound.
const formatLag = (group) => (group.leaderless ? `${formatOptional(group.lag)}+` : formatOptional(group.lag));

export async function groupListView(context) {
  const { main, query } = context;
  const state = { search: query.get("search") ?? "", from: 0 };
  const { element, load, update } = paginatedList(context, {
    path: "groups",
    state,
    columns: ({ matching }) => [[formatCount(matching, "group")], ["State"], ["Type"], ["Lag", "number"]],
    row: (group) => h("tr", {}, h("td", {}, h("a", { href: groupUrl(group.group) }, group.group)),
      h("td", {}, group.state ?? ""), h("td", {}, group.type ?? group.protocol), h("td", { class: "number" }, formatLag(group))),
    empty: "No consumer groups yet.",
  });
  render(main,
    h("div", { class: "row" }, h("h1", {}, "Consumer groups"), commandButton("barnabas group list")),
    h("div", { class: "row" }, h("input", { type: "search", placeholder: "Search  /", "aria-label": "Search groups", value: state.search, oninput: (event) => update({ search: event.target.value }) })),
    element);
  await load();
}

/** Previews the new offsets with a dry run and commits them on submit. A group without offsets requires a topic. */
function openResetOffsetsDialog(name, hasOffsets, onReset) {
  const targets = [["start", "Earliest"], ["end", "Latest"], ["offset", "Specific offset"], ["time", `Timestamp (${timeZoneName()})`]];
  const target = h("select", { "aria-label": "Reset to" }, targets.map(([value, label]) => h("option", { value }, label)));
  const time = h("input", { type: "datetime-local", step: 1, hidden: true, "aria-label": "Timestamp" });
  const offset = h("input", { type: "number", min: 0, hidden: true, "aria-label": "Offset" });
  const topic = h("input", { placeholder: "Topic", hidden: hasOffsets, "aria-label": "Topic" });
  const preview = h("div", {});
  const commandPreview = h("div", {});
  const errorMessage = h("p", { class: "error", role: "alert" });
  const submitButton = h("button", { class: "primary" }, "Reset offsets");
  const targetInputs = { time, offset };
  const apiTarget = () => ({ time: `@${parseTimeInput(time.value)}`, offset: offset.value })[target.value] ?? target.value;
  const cliTarget = () => ({ time: isLocalTime() ? `${time.value} --zone local` : time.value, offset: offset.value })[target.value] ?? target.value;
  const request = () => ({ group: name, to: apiTarget(), topic: topic.value || null });
  const showingErrors = (action) => async (event) => {
    event?.preventDefault();
    errorMessage.textContent = "";
    try {
      await action();
    } catch (error) {
      submitButton.disabled = true;
      errorMessage.textContent = error.message;
    }
  };
  const updatePreview = showingErrors(async () => {
    for (const [name, field] of Object.entries(targetInputs)) field.hidden = target.value !== name;
    submitButton.disabled = targetInputs[target.value]?.value === "" || (!hasOffsets && topic.value === "");
    if (submitButton.disabled) return render(preview), render(commandPreview);
    render(commandPreview, commandButton(`barnabas group seek ${shellQuote(name)} --to ${cliTarget()}${hasOffsets ? "" : ` --topic ${shellQuote(topic.value)}`}`));
    const resets = await post("group/reset-offsets", { ...request(), dry_run: true });
    render(preview, h("table", {}, h("thead", {}, h("tr", {}, h("th", {}, "Partition"), h("th", { class: "number" }, "Current offset"), h("th", { class: "number" }, "New offset"))),
      h("tbody", {}, resets.map((reset) => h("tr", {}, h("td", {}, `${reset.topic}-${reset.partition}`),
        h("td", { class: "number" }, formatOptional(reset.committed_offset)), h("td", { class: "number" }, formatNumber(reset.new_offset)))))));
  });
  const submit = showingErrors(async () => {
    await post("group/reset-offsets", request());
    dialog.close();
    onReset();
  });
  const dialog = h("dialog", { onclose: () => dialog.remove() }, h("form", { onsubmit: submit },
    h("h2", {}, `Reset offsets of ${name}`), h("div", { class: "row" }, topic, target, time, offset), preview, commandPreview, errorMessage,
    h("div", { class: "actions" }, h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"), submitButton)));
  for (const field of [topic, target, time, offset]) field.addEventListener("change", updatePreview);
  document.body.append(dialog);
  dialog.showModal();
  updatePreview();
}

const textTable = (labels, rows) => h("div", { class: "panel table" }, h("table", {},
  h("thead", {}, h("tr", {}, labels.map((label) => h("th", {}, label)))),
  h("tbody", {}, rows.map((row) => h("tr", {}, row.map((cell) => h("td", {}, cell)))))));

export async function groupView({ main, session, signal, onError }, name) {
  const refresh = async () => {
    const group = await get("group", { group: name }, signal);
    const samples = addLagSample(name, group.lag?.lag ?? 0);
    const lags = samples.map((sample) => sample.lag);
    const partitions = (group.lag?.topics ?? []).flatMap((topic) => topic.partitions);
    const hasOffsets = partitions.some((partition) => partition.committed_offset !== null);
    const total = { lag: group.lag?.lag, leaderless: partitions.some((partition) => partition.leaderless) };
    const members = new Map(group.members.map((member) => [member.member, member]));
    const memberLabel = (member) => `${member.client_id} at ${member.host}`;
    const consumerLabel = (partition) => (members.has(partition.member) ? memberLabel(members.get(partition.member)) : partition.members > 0 ? formatCount(partition.members, "member") : "");
    const assignmentLabel = (member) => Object.entries(member.assigned).map(([topic, indexes]) => `${topic}:${indexes.join(",")}`).join(" ");
    const partitionRow = (topic) => (partition) => h("tr", {},
      h("td", {}, h("a", { href: `${topicUrl(topic, "records")}?partition=${partition.partition}${partition.committed_offset === null ? "" : `&from=${partition.committed_offset}`}` }, `${topic}-${partition.partition}`)),
      h("td", { class: "number" }, formatOptional(partition.committed_offset)), h("td", { class: "number" }, formatOptional(partition.end_offset)),
      h("td", { class: "number" }, formatOptional(partition.lag)), h("td", {}, consumerLabel(partition)));
    const columns = [["Partition"], ["Committed offset", "number"], ["End offset", "number"], ["Lag", "number"], ["Consumer"]];
    render(main,
      h("div", { class: "row" }, h("h1", {}, name), commandButton(`barnabas group lag ${shellQuote(name)}`),
        session.writable ? h("button", { onclick: () => openResetOffsetsDialog(name, hasOffsets, () => refresh().catch(onError)) }, "Reset offsets…") : null),
      h("div", { class: "tiles" },
        h("div", { class: "panel tile" }, h("span", { class: "muted" }, "Lag"), h("strong", {}, formatLag(total) || "n/a"), chart(lags, `Lag in the last ${formatDuration((samples.at(-1).time - samples[0].time) / 1000)}`, LAG_SAMPLES_MAX),
          h("span", { class: "muted" }, lagTrend(samples))),
        h("div", { class: "panel tile" }, h("span", { class: "muted" }, group.type ? `State (${group.type} group)` : "State"), h("strong", {}, group.state), h("span", { class: "muted" }, formatCount(group.members.length, "member")))),
      h("h2", {}, "Partitions"),
      h("div", { class: "panel table" }, h("table", {},
        h("thead", {}, h("tr", {}, columns.map(([label, className]) => h("th", { class: className }, label)))),
        h("tbody", {}, (group.lag?.topics ?? []).flatMap((topic) => topic.partitions.map(partitionRow(topic.topic)))))),
      group.members.length === 0 ? null : [h("h2", {}, "Members"), textTable(["Member", "Assigned partitions"], group.members.map((member) => [memberLabel(member), assignmentLabel(member) || "none"]))],
      h("div", { class: "row" }, h("h2", {}, "Configs"), commandButton(`barnabas config get --group ${shellQuote(name)}`)),
      group.configs.length === 0 ? h("p", { class: "muted" }, "This group has no config overrides.") : textTable(["Config", "Value"], group.configs.map((config) => [config.name, config.value ?? ""])));
  };
  await poll(REFRESH_INTERVAL_MS, signal, onError, refresh);
}
