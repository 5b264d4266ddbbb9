// Tables that sort by a column. On a narrow screen, each row is a list of labelled values.

import { mapConcurrently } from "./api.js";
import { h, note, patch, reasonOf } from "./dom.js";
import { magnitude } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{column: number, isDescending: boolean}} Order */

/** The most rows that a table shows. */
const ROWS_MAX = 500;

/** The same where each row costs a request. */
const DIRECTORY_ROWS = 100;

const COLLATOR = new Intl.Collator("en", { numeric: true });

/** @type {Map<string, Order>} What the user has chosen, by a table's headings. */
const orders = new Map();

/** @type {Map<string, () => HTMLElement>} Updates keep a heading's listener, which finds the latest rows here. */
const renderers = new Map();

/** @param {Child} cell */
function textOf(cell) {
  const first = [cell].flat().find((item) => item !== null && item !== undefined && item !== false);
  return first instanceof Node ? first.textContent ?? "" : String(first ?? "");
}

/**
 * @param {string[]} headings A leading `#` marks a column of numbers.
 * @param {Child[][]} rows
 * @param {Order} [order]
 * @param {(column: number) => ((event: Event) => void) | undefined} [listenerOf] Without it, the rows keep their order.
 */
export function plainTable(headings, rows, order, listenerOf) {
  const classes = headings.map((heading) => (heading.startsWith("#") ? "number" : undefined));
  const labels = headings.map((heading) => heading.replace("#", ""));
  const head = labels.map((label, column) => {
    const [click, sort] = [listenerOf?.(column), order?.column === column && (order.isDescending ? "descending" : "ascending")];
    return h("th", { scope: "col", class: classes[column], "aria-sort": sort },
      click && label ? h("button", { type: "button", "aria-label": `Sort by ${label}`, click }, label) : label);
  });
  const row = (/** @type {Child[]} */ cells) =>
    h("tr", {}, cells.map((cell, column) => h("td", { class: classes[column], "data-label": labels[column] }, cell)));
  return h("div", { class: "scroll" },
    h("table", {}, h("thead", {}, h("tr", {}, head)), h("tbody", {}, rows.slice(0, ROWS_MAX).map(row))),
    rows.length > ROWS_MAX && note(`The first ${ROWS_MAX} of ${rows.length} rows.`));
}

/**
 * A table of the first `ROWS_MAX` items, in their order until the user chooses another.
 * @template T
 * @param {string[]} headings A leading `#` marks a column of numbers.
 * @param {T[]} items
 * @param {(item: T) => Child[]} cellsOf
 * @param {string} whenEmpty
 */
export function table(headings, items, cellsOf, whenEmpty) {
  if (items.length === 0) return note(whenEmpty);
  const key = headings.join();
  const listenerOf = (/** @type {number} */ column) => (/** @type {Event} */ event) => {
    const last = orders.get(key);
    orders.set(key, { column, isDescending: last?.column === column ? !last.isDescending : headings[column].startsWith("#") });
    const [old, fresh] = [/** @type {Element} */ (event.currentTarget).closest(".scroll"), renderers.get(key)?.()];
    if (old && fresh) patch(old, [...fresh.childNodes]);
  };
  const draw = () => {
    const order = orders.get(key);
    if (!order) return plainTable(headings, items.map(cellsOf), order, listenerOf);
    const rows = items.map(cellsOf).map((cells) => ({ cells, text: textOf(cells[order.column]) }));
    /** @type {(a: string, b: string) => number} */
    const compare = headings[order.column].startsWith("#") ? (a, b) => magnitude(a) - magnitude(b) : COLLATOR.compare;
    rows.sort((a, b) => compare(a.text, b.text) * (order.isDescending ? -1 : 1));
    return plainTable(headings, rows.map(({ cells }) => cells), order, listenerOf);
  };
  renderers.set(key, draw);
  return draw();
}

/**
 * A card that filters names, and fetches the cells of those that it shows.
 * @param {string} title
 * @param {string[]} headings
 * @param {string[]} names
 * @param {(name: string) => Promise<Child[]>} cellsOf
 * @param {string} whenEmpty
 */
export async function directory(title, headings, names, cellsOf, whenEmpty) {
  const rows = h("div");
  let latest = 0;
  const draw = async () => {
    const run = ++latest;
    const matching = names.filter((name) => name.toLowerCase().includes(filter.value.toLowerCase())).sort(COLLATOR.compare);
    const found = await mapConcurrently(matching.slice(0, DIRECTORY_ROWS), async (name) =>
      (run === latest ? cellsOf(name).catch((error) => [[name, h("div", { class: "problem" }, reasonOf(error))]]) : []));
    if (run !== latest) return;
    patch(rows, found.length > 0 ? plainTable(headings, found) : note(names.length > 0 ? "No name matches the filter." : whenEmpty),
      matching.length > found.length && note(`The first ${found.length} of ${matching.length} rows.`));
  };
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "Filter by name", input: draw });
  await draw();
  return h("section", { class: "card directory", "aria-label": title }, h("div", { class: "controls" }, filter), rows);
}

/** A table of the first rows of a longer list, which the broker sorts. */
export class RankedTable {
  #columns;
  #onSort;
  #sort;

  /**
   * @param {[string, string?][]} columns Each heading, with the broker's name of its order.
   * @param {string} sort
   * @param {() => void} onSort
   */
  constructor(columns, sort, onSort) {
    this.#columns = columns;
    this.#sort = sort;
    this.#onSort = onSort;
  }

  get sort() {
    return this.#sort;
  }

  /**
   * @param {Child[][]} rows
   * @param {string} whenEmpty
   */
  render(rows, whenEmpty) {
    if (rows.length === 0) return note(whenEmpty);
    const order = { column: this.#columns.findIndex(([, sort]) => sort === this.#sort), isDescending: this.#sort !== "name" };
    return plainTable(this.#columns.map(([heading]) => heading), rows, order, (column) => {
      const [, sort] = this.#columns[column];
      return sort === undefined ? undefined : () => {
        this.#sort = sort;
        this.#onSort();
      };
    });
  }
}
