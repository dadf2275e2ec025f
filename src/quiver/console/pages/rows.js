// The rows of one table, a page at a time.

import { identifier, query } from "../api.js";
import { h } from "../dom.js";
import * as format from "../format.js";
import { resultGrid } from "../grid.js";
import { readColumns } from "../vectors.js";
import { SETTINGS_ADVICE, button, empty, field, heading, loader } from "../widgets.js";

/** @import { Row, Value } from "../api.js" */
/** @typedef {(signal: AbortSignal, page: number) => Promise<Row[]>} Pager Reads a page, and the next row if there is one. */

const PAGE_ROWS = 20;
const KEYLESS_ROWS_MAX = 1000;
const VALUE_LENGTH_MAX = 20_000;

const TABLE = `SELECT n.nspname, c.relname, i.indkey, i.indnkeyatts
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indisprimary
WHERE c.oid = $1 AND c.relkind IN ('r', 'p', 'm')`;

/** @param {AbortSignal} signal @param {string} oid */
export function rowsPage(signal, oid) {
  const body = loader(signal, "stack");
  void body.load(async () => {
    const [table] = await query(signal, TABLE, oid);
    const back = h("a", { href: "#/tables" }, "All tables");
    if (!table) return empty("This table does not exist", "It may have been dropped. ", back);
    const columns = (await readColumns(signal, oid)).filter((it) => it.is_readable === "t");
    const numbers = table.indkey?.split(" ").slice(0, Number(table.indnkeyatts)) ?? [];
    const key = numbers.flatMap((attnum) => columns.filter((it) => it.attnum === attnum));
    return [
      heading(`${table.nspname}.${table.relname}`, h("a", { href: `#/tables/${oid}` }, "Columns and indexes")),
      columns.length
        ? browser(signal, identifier(table.nspname, table.relname), columns, key.length === numbers.length ? key : [])
        : h("div", { class: "card" }, empty("This table has no column that your role may read")),
    ].flat();
  });
  return [body.element];
}

/**
 * The filter, and below it the current page.
 * @param {AbortSignal} pageSignal
 * @param {string} table
 * @param {Row[]} columns
 * @param {Row[]} key The columns of the primary key, or none if the role may not read all of them.
 */
function browser(pageSignal, table, columns, key) {
  const filter = filterInput();
  const view = loader(pageSignal);
  const card = h("section", { class: "card", "aria-label": "Rows", tabindex: -1 }, view.element);
  const order = key.length
    ? `in the order of ${key.map((it) => it.attname).join(", ")}`
    : `of at most ${format.count(KEYLESS_ROWS_MAX)}, because there is no primary key that your role may read`;

  /** @param {Pager} pager @param {number} page */
  function show(pager, page) {
    // The clicked button is about to disappear, and the keyboard focus must not be lost with it.
    if (card.contains(document.activeElement)) card.focus({ preventScroll: true });
    void view.load(async (signal) => {
      const found = await pager(signal, page);
      const [rows, skipped] = [found.slice(0, PAGE_ROWS), page * PAGE_ROWS];
      if (!rows.length && !page) return noRows();
      const range = `Rows ${format.count(skipped + 1)}–${format.count(skipped + rows.length)} ${order}`;
      return [
        rows.length ? valueGrid(columns, rows, skipped) : empty("There are no more rows"),
        h(
          "div",
          { class: "footer" },
          h("span", {}, rows.length > 0 && range),
          button("Previous", () => show(pager, page - 1), { disabled: !page }),
          button("Next", () => show(pager, page + 1), { disabled: found.length <= PAGE_ROWS }),
        ),
      ];
    });
  }

  /** @param {Event} [event] */
  function onsubmit(event) {
    event?.preventDefault();
    const source = `FROM ${table} t WHERE ${condition(filter)}`;
    const list = selectList(columns);
    show(key.length ? keyPager(list, source, key) : keylessPager(list, source), 0);
  }

  onsubmit();
  const submit = h("button", { class: "primary" }, "Show rows");
  return [h("form", { class: "toolbar", onsubmit }, field("Filter (optional)", filter), submit), card];
}

/**
 * Starts each page after the last key of the previous one, so that concurrent writes neither repeat nor skip a row.
 * @param {string[]} list
 * @param {string} source
 * @param {Row[]} key
 * @returns {Pager}
 */
function keyPager(list, source, key) {
  const names = key.map((it) => `t.${identifier(it.attname)}`);
  const select = `SELECT ${[...list, ...names.map((name, i) => `${name} AS k${i}`)]} ${source}`;
  const after = `AND (${names}) > (${key.map((_, i) => `$${i + 1}`)})`;
  /** @type {Value[][]} The key after which each page starts. */
  const starts = [[]];
  return async (signal, page) => {
    const sql = `${select} ${page ? after : ""} ORDER BY ${names} LIMIT ${PAGE_ROWS + 1}`;
    const rows = await query(signal, sql, ...starts[page]);
    if (rows.length > PAGE_ROWS) starts[page + 1] = key.map((_, i) => rows[PAGE_ROWS - 1][`k${i}`]);
    return rows;
  };
}

/**
 * Reads all pages in one statement, because two scans need not return the rows in the same order.
 * @param {string[]} list
 * @param {string} source
 * @returns {Pager}
 */
function keylessPager(list, source) {
  /** @type {Row[] | undefined} */
  let rows;
  return async (signal, page) => {
    rows ??= await query(signal, `SELECT ${list} ${source} LIMIT ${KEYLESS_ROWS_MAX}`);
    return rows.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS + 1);
  };
}

/** A filter is SQL that runs with the role's privileges. It must never come from the address, which another site can choose. */
export function filterInput() {
  const placeholder = "An SQL condition, such as price < 10";
  return h("input", { class: "long", placeholder, spellcheck: "false", autocapitalize: "none" });
}

/**
 * The filter as an operand of AND. The line break ends a comment in it.
 * @param {HTMLInputElement} filter
 */
export function condition(filter) {
  return `(${filter.value.trim() || "true"}\n)`;
}

export function noRows() {
  return empty("There are no rows to show", "No row matches, or a policy hides the rows. ", SETTINGS_ADVICE);
}

/**
 * Selects columns of the table `t` for `valueGrid`. One character beyond the limit shows that a value was cut.
 * @param {Row[]} columns
 */
export function selectList(columns) {
  return columns.map((it, i) => `pg_catalog.left(t.${identifier(it.attname)}::text, ${VALUE_LENGTH_MAX + 1}) AS c${i}`);
}

/** @param {Row[]} columns @param {Row[]} rows With the values in `c0`, `c1` and so on. */
export function valueGrid(columns, rows, skipped = 0) {
  /** @param {Value} value */
  const shortened = (value) => value && format.shorten(value, VALUE_LENGTH_MAX);
  return resultGrid(
    columns.map((it) => ({ name: String(it.attname), type: Number(it.atttypid) })),
    rows.map((row) => JSON.stringify(columns.map((_, i) => shortened(row[`c${i}`])))),
    { skipped, visibleRows: PAGE_ROWS },
  ).element;
}
