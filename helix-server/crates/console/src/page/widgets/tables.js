// Tables, and long lists with a filter, an order and pages.

/** @import { Answers, List } from "../answers.js" */
/** @import { Child } from "./dom.js" */
/** @import { Page } from "../page.js" */

import { h, show } from "./dom.js";
import { count } from "./format.js";
import { button, field } from "./forms.js";
import { parameters } from "./links.js";

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {string} [kind] `head` names the row, `number` aligns, `value` wraps anywhere, and
 *   `minor` is left out on a phone.
 * @property {string} [sort] The node's name for the order by this column.
 */

/** @typedef {{ filter: string, page: number, sort: string }} Wanted */
/** @typedef {{ by: string, choose: (sort: string) => void }} Order */

const SECONDS = 5;

/**
 * @template Row
 * @param {string} label
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {{ key: (row: Row) => string | number, empty?: string, order?: Order }} options
 */
export function table(label, columns, rows, { key, empty, order }) {
  if (rows.length === 0) return h("p", { class: "empty" }, empty);
  const head = columns.map(({ title, kind, sort }) => {
    const direction = order && sort === order.by && (sort === "name" ? "ascending" : "descending");
    const text = order && sort ? button(title, () => order.choose(sort), "sort") : title;
    return h("th", { scope: "col", class: kind, "aria-sort": direction }, text);
  });
  const body = rows.map((row) => {
    const cells = columns.map(({ kind, cell }) =>
      kind === "head" ? h("th", { scope: "row" }, cell(row)) : h("td", { class: kind }, cell(row)),
    );
    return h("tr", { "data-key": key(row) }, cells);
  });
  const all = h("table", null, h("thead", null, h("tr", null, head)), h("tbody", null, body));
  return h("div", { class: "scroll", role: "region", "aria-label": label, tabindex: 0 }, all);
}

/**
 * Buttons for the pages of a long list.
 * @param {List<unknown>} list
 * @param {(page: number) => void} turn
 */
export function pager({ page, pages, total }, turn) {
  if (pages < 2) return null;
  return h(
    "div",
    { class: "pager" },
    h("button", { type: "button", disabled: page === 0, click: () => turn(page - 1) }, "Previous"),
    h("button", { type: "button", disabled: page + 1 >= pages, click: () => turn(page + 1) }, "Next"),
    h("span", { role: "status" }, `Page ${page + 1} of ${pages} (${count(total)} in total)`),
  );
}

/** A frame that shows a table once the node has answered. @param {string} id */
export const card = (id) => h("div", { class: "card", id }, h("p", { class: "empty loading" }, "Loading…"));

/**
 * A list that keeps itself current. The address keeps its filter and order, unless it shares its page.
 * @template {"topics" | "groups" | "subjects" | "users" | "acls" | "quotas"} Call
 * @param {Page} page
 * @param {Call} call
 * @param {{ label?: string, sort?: string }} options
 * @param {(list: Answers[Call], order: Order, filter: string) => Child} render
 */
export function searchable(page, call, { label = "Filter by name", sort }, render) {
  const given = sort ? parameters() : {};
  /** @type {Wanted} */
  const wanted = { filter: given.filter ?? "", page: 0, sort: given.sort ?? sort ?? "name" };
  const rows = card(call);
  /** @param {Partial<Wanted>} change */
  const want = (change) => {
    Object.assign(wanted, { page: 0 }, change);
    const query = new URLSearchParams({ sort: wanted.sort, ...(wanted.filter && { filter: wanted.filter }) });
    if (sort) history.replaceState(null, "", `${location.hash.split("?")[0]}?${query}`);
    refresh();
  };
  const refresh = page.watch(
    SECONDS,
    call,
    () => wanted,
    (list) => {
      const order = { by: wanted.sort, choose: (/** @type {string} */ by) => want({ sort: by }) };
      show(
        rows,
        render(list, order, wanted.filter),
        pager(list, (number) => want({ page: number })),
      );
    },
  );
  /** @type {HTMLInputElement} */
  const filter = h("input", {
    type: "search",
    value: wanted.filter,
    input: () => want({ filter: filter.value }),
  });
  return { filter: field(label, filter), rows, refresh };
}
