// A table that is searched, sorted, and shown a page at a time: the document stays small however many rows there are.

import { button, empty, h, number, panel, parameter, refresh } from "./dom.js";
/** @import { Child } from "./dom.js" */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {(row: Row) => string | number} [order] what it is sorted by
 * @property {"number" | "text" | "actions"} [kind] only text is wrapped
 * @property {boolean} [optional] it is left out while it is empty on the whole page, as a column of actions always is
 */

/**
 * @template Row
 * @typedef {object} Layout
 * @property {string} title
 * @property {string} none what it says without rows
 * @property {(row: Row) => string} key unique
 * @property {(row: Row) => string} text what a search looks at
 * @property {Column<Row>[]} columns
 * @property {number} [pageRows]
 */

/** The order and page of each table as it was last drawn. @type {Map<string, {sorted?: string, direction: number, first: number, query: string}>} */
const remembered = new Map();

/** @template Row */
export class Table {
  /** The rows on the page, for views that read more about just these. @type {Row[]} */
  shown = [];
  #layout;
  /** Its view and title. */
  #place;
  #first = 0;
  #query = "";
  /** @type {Column<Row> | undefined} */
  #sorted;
  #direction = 1;

  /** @param {Layout<Row>} layout */
  constructor(layout) {
    this.#layout = { pageRows: 50, ...layout };
    this.#place = `${location.hash.split("?")[0]} ${layout.title}`;

    const before = remembered.get(this.#place);
    if (!before) return;
    this.#sorted = layout.columns.find((column) => column.title === before.sorted);
    ({ direction: this.#direction, first: this.#first, query: this.#query } = before);
  }

  /** Goes to the first page. */
  rewind() {
    this.#first = 0;
  }

  /** Sets `shown`, and returns how many rows match the search. @param {Row[]} rows */
  select(rows) {
    const { title, key, text, pageRows } = this.#layout;
    if (this.#query !== parameter("q")) this.rewind();
    this.#query = parameter("q");
    const words = this.#query.toLowerCase().split(/\s+/).filter(Boolean);
    const found = rows.filter((row) => words.every((word) => text(row).toLowerCase().includes(word)));
    const order = this.#sorted?.order;
    if (order) found.sort((a, b) => this.#direction * (Number(order(a) > order(b)) - Number(order(a) < order(b))));

    if (this.#first >= found.length) this.#first = Math.max(0, found.length - pageRows);
    // New rows must not push the one that has the focus off the page.
    const focused = document.activeElement?.closest(`[aria-label="${title}"] tbody tr`)?.getAttribute("data-key");
    const place = focused ? found.findIndex((row) => key(row) === focused) : -1;
    if (place >= 0 && (place < this.#first || place >= this.#first + pageRows)) {
      this.#first = Math.max(0, place - this.shown.findIndex((row) => key(row) === focused));
    }
    this.shown = found.slice(this.#first, this.#first + pageRows);
    remembered.set(this.#place, { sorted: this.#sorted?.title, direction: this.#direction, first: this.#first, query: this.#query });
    return found.length;
  }

  /** @param {Row[]} rows @param {Child[]} tools shown beside the title */
  draw(rows, ...tools) {
    const { title, none } = this.#layout;
    const found = this.select(rows);
    if (found === 0) return panel(title, tools, empty(rows.length ? `Nothing matches “${this.#query}”.` : none));
    const columns = this.#layout.columns.filter(({ kind, optional, cell }) => !(optional || kind === "actions") || this.shown.some(cell));
    const head = h("thead", {}, h("tr", {}, ...columns.map((column) => this.#header(column))));
    const body = h("tbody", {}, ...this.shown.map((row) => this.#row(row, columns)));
    return panel(title, [...tools, ...this.#pager(found)], h("div", { class: "rows" }, h("table", {}, head, body)));
  }

  /** @param {Column<Row>} column */
  #header(column) {
    const sort = () => {
      this.#direction = this.#sorted === column ? -this.#direction : 1;
      this.#sorted = column;
      this.rewind();
      refresh();
    };
    const sorted = this.#sorted === column && (this.#direction > 0 ? "ascending" : "descending");
    const label = column.order ? button(column.title, sort) : column.title;
    return h("th", { key: column.title, scope: "col", class: column.kind, "aria-sort": sorted }, label);
  }

  /** @param {Row} row @param {Column<Row>[]} columns */
  #row(row, columns) {
    const key = this.#layout.key(row);
    const cells = columns.map(({ title, kind, cell }) => h("td", { key: title, class: kind, "data-title": title }, cell(row)));
    return h("tr", { key, "data-key": key, tabindex: -1 }, ...cells);
  }

  /** @param {number} found */
  #pager(found) {
    if (found === this.shown.length) return [h("span", { class: "quiet" }, number(found))];
    const end = this.#first + this.shown.length;
    /** @param {string} label @param {number} first @param {boolean} possible */
    const turn = (label, first, possible) => button(label, () => {
      if (possible) this.#first = first;
      refresh();
    }, { "aria-disabled": !possible });
    return [
      h("span", { class: "quiet" }, `${number(this.#first + 1)}–${number(end)} of ${number(found)}`),
      turn("Previous", Math.max(0, this.#first - this.#layout.pageRows), this.#first > 0),
      turn("Next", end, end < found),
    ];
  }
}

/** How much is read of a list that may have millions of items: one of the master's pages, and more on request. */
export class Extent {
  pages = 1;
  more = false;

  /** Says that the list is cut, if it is. @param {number} read */
  draw(read) {
    const extend = () => {
      this.pages += 1;
      refresh();
    };
    const words = h("p", { class: "quiet" }, `Only the first ${number(read)} items are loaded and searched.`);
    return this.more && h("div", { class: "bar" }, words, button("Load more", extend));
  }

  /** @template Item @param {(last: Item | undefined) => Promise<[Item[], boolean]>} page the items after one, and whether more follow */
  async read(page) {
    /** @type {Item[]} */
    const all = [];
    let more = true;
    for (let read = 0; more && read < this.pages; read++) {
      const reply = await page(all.at(-1));
      all.push(...reply[0]);
      more = reply[1];
    }
    this.more = more;
    return all;
  }
}
