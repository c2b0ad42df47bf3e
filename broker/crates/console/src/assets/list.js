// A paginated table. The node filters the list and returns one page at a time.

import { get } from "./api.js";
import { h, render } from "./dom.js";
import { formatNumber } from "./format.js";

/**
 * `path` is the API path, the URL fragment and the response field that holds the items.
 * `state` holds the query parameters; the filters among them are mirrored in the URL.
 * `columns` and `row` build the table from a response. `empty` is shown if the unfiltered list has no items.
 */
export function paginatedList({ signal, onError }, { path, state, columns, row, empty }) {
  const element = h("div", {});
  let latestRequestId = 0;
  const load = async () => {
    const requestId = ++latestRequestId;
    const response = await get(path, state, signal);
    if (requestId !== latestRequestId) return;
    const end = state.from + response[path].length;
    const pageButton = (label, from, disabled) => h("button", { disabled, onclick: () => update({ from }) }, label);
    render(element,
      response.total === 0
        ? h("div", { class: "panel empty" }, empty)
        : h("div", { class: "panel table" }, h("table", {},
          h("thead", {}, h("tr", {}, columns(response).map(([label, className]) => h("th", { class: className }, label)))),
          h("tbody", {}, response[path].map(row)))),
      end < response.matching || state.from > 0
        ? h("p", { class: "row" }, pageButton("First", 0, state.from === 0), pageButton("Next", end, end >= response.matching),
          h("span", { class: "muted" }, `${formatNumber(state.from + 1)} to ${formatNumber(end)} of ${formatNumber(response.matching)}`))
        : null);
  };
  const update = (changes) => {
    Object.assign(state, { from: 0 }, changes);
    const params = new URLSearchParams(Object.entries(state).filter(([name, value]) => value && name !== "from"));
    history.replaceState(null, "", `#/${path}${params.size ? `?${params}` : ""}`);
    load().catch(onError);
  };
  return { element, load, update };
}
