// The global search dialog, which finds a topic, a group or a page by a part of its name.

import { get } from "./api.js";
import { h, render, showDialog } from "./dom.js";
import { groupUrl, topicUrl } from "./links.js";

/** @param {[name: string, link: string][]} pages */
export function openSearchDialog(pages) {
  if (document.querySelector("dialog")) return;
  const list = h("ul", { class: "results" });
  const controller = new AbortController();
  let latestRequestId = 0;
  const search = async () => {
    const requestId = ++latestRequestId;
    const text = field.value.trim();
    const matchingPages = pages
      .filter(([name]) => name.toLowerCase().includes(text.toLowerCase()))
      .map(([name, link]) => [name, "", link]);
    /** @param {Api.Get["search"]} response */
    const renderResults = (response) => {
      const resources = [
        ...response.topics.map((name) => [name, "topic", topicUrl(name, "records")]),
        ...response.groups.map((name) => [name, "group", groupUrl(name)]),
      ];
      render(
        list,
        (text ? [...resources, ...matchingPages] : [...matchingPages, ...resources]).map(([name, kind, link]) =>
          h("li", {}, h("a", { href: link, onclick: () => dialog.close() }, name, h("span", { class: "muted" }, kind))),
        ),
      );
    };
    // Pages are listed even before the response arrives, and if the request fails.
    const emptyResponse = { topics: [], groups: [] };
    if (!list.hasChildNodes()) renderResults(emptyResponse);
    const response = await get("search", { text }, controller.signal).catch(() => emptyResponse);
    if (requestId === latestRequestId && !controller.signal.aborted) renderResults(response);
  };
  const field = h("input", {
    type: "text",
    placeholder: "Topic, group or page",
    "aria-label": "Search",
    autocomplete: "off",
    autofocus: true,
    oninput: search,
  });
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const links = [...list.querySelectorAll("a")];
    const index = links.indexOf(/** @type {HTMLAnchorElement} */ (document.activeElement));
    const nextIndex = { ArrowDown: index + 1, ArrowUp: index - 1 }[event.key];
    if (nextIndex !== undefined) {
      event.preventDefault();
      (links[nextIndex] ?? field).focus();
    } else if (event.key === "Enter" && document.activeElement === field) {
      event.preventDefault();
      links[0]?.click();
    }
  };
  const dialog = h("dialog", { class: "search", onclose: () => controller.abort(), onkeydown: onKeyDown }, field, list);
  showDialog(dialog);
  search();
}
