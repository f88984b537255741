// A table that is filtered, sorted and updated in place. It draws a page of rows, so ten thousand cost no more than a hundred.

import { button, fill, h, stack } from "./dom.js";
import { clip, count } from "./format.js";

/** @import { Child } from "./dom.js" */

/** Lets a long name break after its dots and slashes rather than inside a word. */
export const breakable = (/** @type {string} */ text) => text.split(/(?<=[./])(?=\p{L})/u).flatMap((part, at) => (at > 0 ? [h("wbr"), part] : [part]));

/**
 * @template R
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: R) => string | number | null | undefined} [value] What it is sorted and filtered by, and shows unless `show` is there.
 * @property {(row: R) => Child | Child[]} [show]
 * @property {(value: number | null | undefined) => string} [number] Formats the value, and aligns it right.
 * @property {boolean} [wide] Left out on a narrow screen.
 */

/**
 * @template R
 * @param {(row: R) => string | number} key Tells rows apart.
 * @param {Column<R>[]} columns
 * @param {{ empty: string, filter?: string, page?: number }} about
 */
export function table(key, columns, { empty, filter, page = 100 }) {
  /** @type {R[] | undefined} */
  let rows;
  /** @type {Map<string | number, HTMLTableRowElement>} */
  let drawn = new Map();
  /** @type {{ by: Column<R>, sign: number } | undefined} */
  let order;
  let limit = page;
  const kind = (/** @type {Column<R>} */ column) => [(column.number || !column.title) && "number", column.wide && "wide"].filter(Boolean).join(" ") || undefined;
  const heads = columns.map((column) => h("th", { scope: "col", class: kind(column) }, column.value ? button(column.title, () => sortBy(column)) : column.title));
  const input = h("input", { type: "search", placeholder: filter, "aria-label": filter, input: draw });
  const body = h("tbody");
  const frame = h("div", { class: "scroll", hidden: true }, h("table", {}, h("thead", {}, h("tr", {}, heads)), body));
  const note = h("span", { class: "dim loading" }, "Loading\u2026");
  const more = button("Show more", () => {
    limit += 200;
    draw();
  });
  const foot = h("div", { class: "row" }, note, more);
  more.hidden = true;

  // Enter opens the row with exactly that name, or else the first match.
  input.addEventListener("keydown", ({ key: pressed, isComposing }) => {
    const wanted = input.value.trim();
    if (pressed !== "Enter" || isComposing || !wanted) return;
    (drawn.get(wanted) ?? body.rows[0])?.cells[0]?.querySelector("a")?.click();
  });

  /** @param {Column<R>} by */
  function sortBy(by) {
    order = { by, sign: order?.by === by ? -order.sign : by.number ? -1 : 1 };
    heads.forEach((head) => head.removeAttribute("aria-sort"));
    heads[columns.indexOf(by)]?.setAttribute("aria-sort", order.sign > 0 ? "ascending" : "descending");
    draw();
  }

  /** @param {R[]} all */
  function chosen(all) {
    const wanted = input.value.trim().toLowerCase();
    const matches = (/** @type {R} */ row) => columns.some(({ value, number }) => !number && String(value?.(row) ?? "").toLowerCase().includes(wanted));
    const kept = wanted ? all.filter(matches) : [...all];
    if (!order) return kept;
    const { by, sign } = order;
    const value = (/** @type {R} */ row) => by.value?.(row) ?? -1;
    return kept.sort((a, b) => sign * (Number(value(a) > value(b)) - Number(value(a) < value(b))));
  }

  /**
   * @param {Column<R>} column
   * @param {R} row
   */
  function cell({ value, show, number }, row) {
    if (show) return show(row);
    const given = value?.(row);
    return number && typeof given !== "string" ? number(given) : breakable(clip(String(given ?? "\u2013")));
  }

  function draw() {
    if (!rows) return;
    const kept = chosen(rows);
    const focused = document.activeElement;
    drawn = new Map(kept.slice(0, limit).map((row) => {
      const line = drawn.get(key(row)) ?? h("tr", {}, columns.map((column) => h("td", { class: kind(column) })));
      columns.forEach((column, at) => fill(/** @type {Element} */ (line.children[at]), cell(column, row)));
      return [key(row), line];
    }));
    const lines = [...drawn.values()];
    if (lines.length !== body.children.length || lines.some((line, at) => body.children[at] !== line)) body.replaceChildren(...lines);
    if (focused instanceof HTMLElement && body.contains(focused)) focused.focus({ preventScroll: true });
    frame.hidden = kept.length === 0;
    more.hidden = kept.length <= limit;
    foot.hidden = more.hidden && !frame.hidden;
    note.classList.toggle("nothing", rows.length === 0);
    fill(note, kept.length > 0 ? `${count(limit)} of ${count(kept.length)}` : rows.length > 0 ? "Nothing matches." : empty);
  }

  /** @param {R[]} fresh */
  function set(fresh) {
    rows = fresh;
    note.classList.remove("loading");
    draw();
  }

  return { node: stack(filter && input, frame, foot), set };
}
