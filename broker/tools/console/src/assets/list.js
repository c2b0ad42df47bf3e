// A table for long lists. The node searches and sorts the list, and returns one page at a time.

import { get } from "./api.js";
import { mirrorInUrl, tableFrame } from "./table.js";

/** @typedef {{groups: Api.GroupRow, users: Api.User, acls: Api.Acl, quotas: Api.Quota, subjects: Api.Subject}} Rows */

/**
 * Returns `{element, load}`. `path` is the API path and the response field that holds the rows; the response also has
 * the fields `matching` and `total`. The query parameters are `search`, `sort` and `from`. The node must accept the
 * `key` of each column as a sort key. `onResponse` receives each response. For the other options, see `dataTable`.
 * @template {keyof Rows} Path
 * @param {ViewContext} context
 * @param {FrameOptions<Rows[Path]> & {path: Path, sort?: string, onResponse?: (response: Api.Get[Path]) => void}} options
 */
export function paginatedList({ signal, onError, query }, options) {
  const { path, onResponse, sort: defaultSort = "" } = options;
  const state = { search: query.get("search") ?? "", sort: query.get("sort") ?? defaultSort, from: 0 };
  let latestRequestId = 0;
  let pageSize = 0;
  const load = async () => {
    const requestId = ++latestRequestId;
    const response = await get(path, state, signal);
    if (requestId !== latestRequestId) return;
    const rows = /** @type {Api.Get[Path] & Record<Path, Rows[Path][]>} */ (response)[path];
    // The list has shrunk, and the current page no longer exists.
    if (state.from > 0 && rows.length === 0) return update({});
    pageSize = Math.max(pageSize, rows.length);
    onResponse?.(response);
    frame.show(rows, { matching: response.matching, total: response.total, pageSize });
  };
  /** @param {Partial<TableState>} changes */
  const update = (changes) => {
    Object.assign(state, { from: 0 }, changes);
    mirrorInUrl({ search: state.search, sort: state.sort === defaultSort ? "" : state.sort });
    load().catch(onError);
  };
  const frame = tableFrame(options, state, update);
  return { element: frame.element, load };
}
