// Going to a topic, a group or a view by some letters of its name, from anywhere.

import { get } from "./api.js";
import { h, show } from "./dom.js";
import { address as groupAddress } from "./groups.js";
import { address as topicAddress } from "./topics.js";

/** `views`: [name, link]. */
export function find(views) {
  if (document.querySelector("dialog")) return;
  const list = h("ul", { class: "found" });
  const closed = new AbortController();
  let newest = 0;
  const look = async () => {
    const turn = ++newest;
    const text = field.value.trim();
    const own = views.filter(([name]) => name.toLowerCase().includes(text.toLowerCase())).map(([name, link]) => [name, "", link]);
    const draw = (said) => {
      const found = [
        ...said.topics.map((name) => [name, "topic", topicAddress(name, "records")]),
        ...said.groups.map((name) => [name, "group", groupAddress(name)]),
      ];
      show(list, (text ? [...found, ...own] : [...own, ...found]).map(([name, kind, link]) =>
        h("li", {}, h("a", { href: link, onclick: () => dialog.close() }, name, h("span", { class: "quiet" }, kind)))));
    };
    // Before an answer, or without one, there are still the views.
    const nothing = { topics: [], groups: [] };
    if (!list.hasChildNodes()) draw(nothing);
    const said = await get("find", { text }, closed.signal).catch(() => nothing);
    if (turn === newest && !closed.signal.aborted) draw(said);
  };
  const field = h("input", { type: "text", placeholder: "Topic, group or view", "aria-label": "Find", autocomplete: "off", autofocus: true, oninput: look });
  const step = (event) => {
    const links = [...list.querySelectorAll("a")];
    const at = links.indexOf(document.activeElement);
    const to = { ArrowDown: at + 1, ArrowUp: at - 1 }[event.key];
    if (to !== undefined) {
      event.preventDefault();
      (links[to] ?? field).focus();
    } else if (event.key === "Enter" && document.activeElement === field) {
      event.preventDefault();
      links[0]?.click();
    }
  };
  const close = () => {
    closed.abort();
    dialog.remove();
  };
  const dialog = h("dialog", { class: "find", onclose: close, onkeydown: step }, field, list);
  document.body.append(dialog);
  dialog.showModal();
  look();
}
