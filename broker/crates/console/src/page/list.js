// A long list by pages. The node searches in it, and is asked only for what is seen.

import { get } from "./api.js";
import { h, show } from "./dom.js";
import { number } from "./text.js";

/**
 * `path` is that of the list in the API and in the address. `state` is what is looked for, and stays in the address.
 * `heads` and `row` make the table of an answer, `empty` what is shown where there is nothing at all.
 */
export function list({ signal, failed }, { path, state, heads, row, empty }) {
  const shown = h("div", {});
  let newest = 0;
  const load = async () => {
    const turn = ++newest;
    const said = await get(path, state, signal);
    if (turn !== newest) return;
    const until = state.from + said[path].length;
    const go = (label, from, isOff) => h("button", { disabled: isOff, onclick: () => change({ from }) }, label);
    show(shown,
      said.all === 0
        ? h("div", { class: "panel empty" }, empty)
        : h("div", { class: "panel table" }, h("table", {},
          h("thead", {}, h("tr", {}, heads(said).map(([label, kind]) => h("th", { class: kind }, label)))),
          h("tbody", {}, said[path].map(row)))),
      until < said.matching || state.from > 0
        ? h("p", { class: "row" }, go("First", 0, state.from === 0), go("Next", until, until >= said.matching),
          h("span", { class: "quiet" }, `${number(state.from + 1)} to ${number(until)} of ${number(said.matching)}`))
        : null);
  };
  const change = (given) => {
    Object.assign(state, { from: 0 }, given);
    const search = new URLSearchParams(Object.entries(state).filter(([name, value]) => value && name !== "from"));
    history.replaceState(null, "", `#/${path}${search.size ? `?${search}` : ""}`);
    load().catch(failed);
  };
  return { shown, load, change };
}
