// Sortable, searchable and paginated tables. Only the current page is in the DOM.

import { h, render } from "./dom.js";
import { formatCount, formatNumber, NO_VALUE } from "./format.js";

const collator = new Intl.Collator("en", { numeric: true });

/**
 * @template Row
 * @param {ColumnOptions<Row>} column
 * @param {Row} row
 */
const cellValue = (column, row) =>
  (column.value ? column.value(row) : /** @type {Record<string, string | number | null>} */ (row)[column.key ?? ""]) ??
  null;

/**
 * @template Row
 * @param {ColumnOptions<Row>} column
 * @param {Row} row
 */
function cellContent(column, row) {
  if (column.cell) return column.cell(row);
  const value = cellValue(column, row);
  return typeof value === "number" && column.number ? formatNumber(value) : (value ?? NO_VALUE);
}

/** @param {ColumnOptions<never>} column */
const columnClass = (column) =>
  /** @type {const} */ (["number", "optional", "wrap"]).filter((name) => column[name]).join(" ") || null;

/**
 * Replaces query parameters in the URL fragment without navigating. Empty values are removed.
 * @param {Record<string, Scalar | string[]>} values
 */
export function mirrorInUrl(values) {
  const [path, queryString] = location.hash.split("?");
  const params = new URLSearchParams(queryString);
  for (const [name, value] of Object.entries(values)) {
    if (Array.isArray(value)) {
      params.delete(name);
      for (const element of value) params.append(name, element);
    } else if (value) params.set(name, String(value));
    else params.delete(name);
  }
  history.replaceState(null, "", `${path || "#/"}${params.size ? `?${params}` : ""}`);
}

/**
 * @param {ColumnOptions<never>} column
 * @param {TableState} state
 * @param {(changes: Partial<TableState>) => void} update
 */
function headerCell(column, state, update) {
  if (column.sortable === false || !column.key || !column.label)
    return h("th", { class: columnClass(column) }, column.label);
  const [ascending, descending] = [column.key, `-${column.key}`];
  const [first, second] = column.number ? [descending, ascending] : [ascending, descending];
  const order = state.sort === ascending ? "ascending" : state.sort === descending ? "descending" : null;
  return h(
    "th",
    { class: columnClass(column), "aria-sort": order },
    h(
      "button",
      { type: "button", onclick: () => update({ sort: state.sort === first ? second : first }) },
      column.label,
    ),
  );
}

/**
 * @param {number} from
 * @param {number} count
 * @param {number} matching
 * @param {number} pageSize
 * @param {(changes: Partial<TableState>) => void} update
 */
function pager(from, count, matching, pageSize, update) {
  if (from === 0 && count >= matching) return null;
  /**
   * @param {string} label
   * @param {number} target
   * @param {boolean} disabled
   */
  const button = (label, target, disabled) =>
    h("button", { type: "button", disabled, onclick: () => update({ from: target }) }, label);
  return h(
    "div",
    { class: "pager" },
    h(
      "span",
      { class: "muted" },
      `${formatNumber(from + 1)} to ${formatNumber(from + count)} of ${formatNumber(matching)}`,
    ),
    button("Previous", Math.max(0, from - pageSize), from === 0),
    button("Next", from + count, from + count >= matching),
  );
}

/**
 * Returns the toolbar and table that `dataTable` and `paginatedList` share. `state` holds `search`, `sort` and `from`,
 * and `update` receives the user's changes to it. `show` displays one page.
 * @template Row
 * @param {FrameOptions<Row>} options
 * @param {TableState} state
 * @param {(changes: Partial<TableState>) => void} update
 */
export function tableFrame({ columns, search, toolbar, empty = "No entries.", noun }, state, update) {
  const count = h("span", { class: "muted count" });
  const body = h("div", {}, h("div", { class: "panel loading" }, "Loading…"));
  const searchField =
    search &&
    h("input", {
      type: "search",
      placeholder: search,
      "aria-label": search,
      value: state.search,
      oninput: (event) => update({ search: event.currentTarget.value }),
    });
  /**
   * @param {Row[]} rows
   * @param {Api.Counts & {pageSize: number}} counts
   */
  const show = (rows, { matching, total, pageSize }) => {
    if (noun)
      count.textContent =
        matching === total ? formatCount(total, noun) : `${formatNumber(matching)} of ${formatCount(total, noun)}`;
    if (matching === 0)
      return render(
        body,
        h("div", { class: "panel empty" }, total === 0 ? empty : "No entries match the search and filters."),
      );
    render(
      body,
      h(
        "div",
        { class: "panel table", tabindex: 0 },
        h(
          "table",
          {},
          h(
            "thead",
            {},
            h(
              "tr",
              {},
              columns.map((column) => headerCell(column, state, update)),
            ),
          ),
          h(
            "tbody",
            {},
            rows.map((row) =>
              h(
                "tr",
                {},
                columns.map((column) => h("td", { class: columnClass(column) }, cellContent(column, row))),
              ),
            ),
          ),
        ),
      ),
      pager(state.from, rows.length, matching, pageSize, update),
    );
  };
  const element = h(
    "div",
    { class: "data-table" },
    search || toolbar ? h("div", { class: "toolbar" }, searchField || null, toolbar, count) : null,
    body,
  );
  return { element, show };
}

/**
 * Returns a sorted copy of `rows`. Rows without a value come last in both directions.
 * @template Row
 * @param {Row[]} rows
 * @param {Column<Row>[]} columns
 * @param {string} sort
 */
function sortRows(rows, columns, sort) {
  const column = columns.find(({ key }) => key === sort.replace(/^-/, ""));
  if (!column) return rows;
  const direction = sort.startsWith("-") ? -1 : 1;
  /** @type {(a: {value: string | number | null}, b: {value: string | number | null}) => number} */
  const compare = ({ value: a }, { value: b }) => {
    if (a === null || b === null) return Number(a === null) - Number(b === null);
    return direction * (typeof a === "string" ? collator.compare(a, String(b)) : a - Number(b));
  };
  return rows
    .map((row) => ({ value: cellValue(column, row), row }))
    .sort(compare)
    .map(({ row }) => row);
}

/**
 * Returns a table that sorts, searches and paginates its rows in the browser.
 * @template Row
 * @param {TableOptions<Row>} options
 * @returns {Table<Row>}
 */
export function dataTable(options) {
  const { columns, id, pageSize = 50, sort: defaultSort = "" } = options;
  const query = id ? new URLSearchParams(location.hash.split("?")[1]) : options.query;
  const [searchParam, sortParam] = id ? [`${id}.search`, `${id}.sort`] : ["search", "sort"];
  const searchText = options.searchText ?? ((row) => columns.map((column) => cellValue(column, row) ?? "").join("\n"));
  const state = { search: query?.get(searchParam) ?? "", sort: query?.get(sortParam) ?? defaultSort, from: 0 };
  /** @type {Row[] | null} */
  let rows = null;
  /** @type {Row[] | null} */
  let sorted = null;
  const show = () => {
    if (rows === null) return;
    sorted ??= sortRows(rows, columns, state.sort);
    const text = state.search.trim().toLowerCase();
    const matches = text ? sorted.filter((row) => searchText(row).toLowerCase().includes(text)) : sorted;
    if (state.from >= matches.length) state.from = 0;
    frame.show(matches.slice(state.from, state.from + pageSize), {
      matching: matches.length,
      total: rows.length,
      pageSize,
    });
  };
  const frame = tableFrame(options, state, (changes) => {
    Object.assign(state, { from: 0 }, changes);
    if (changes.sort) sorted = null;
    if (query) mirrorInUrl({ [searchParam]: state.search, [sortParam]: state.sort === defaultSort ? "" : state.sort });
    show();
  });
  /** @param {Row[]} latest */
  const setRows = (latest) => {
    [rows, sorted] = [latest, null];
    show();
  };
  if (options.rows) setRows(options.rows);
  return { element: frame.element, setRows };
}
