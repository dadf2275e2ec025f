// Shows a result of any length. Only the rows in view are parsed and have elements.

import { fill, h, yieldToBrowser } from "./dom.js";
import * as format from "./format.js";
import { showText } from "./widgets.js";

/** @import { Column, Value } from "./api.js" */

const ROW_PX = 30;
const VISIBLE_ROWS = 15;
/** Browsers limit the height of an element. Beyond this one, a pixel of scrolling moves further through the rows. */
const SCROLL_PX_MAX = 6_000_000;
const CELL_LENGTH_MAX = 200;
const CSV_BATCH_ROWS = 5000;
/** The oids of int8, int2, int4, oid, float4, float8 and numeric. */
const NUMBER_TYPES = [20, 21, 23, 26, 700, 701, 1700];

/**
 * @param {Column[]} columns
 * @param {string[]} rows JSON arrays. Call `draw` after adding more.
 * @param {{skipped?: number, visibleRows?: number}} options The rows are numbered from `skipped + 1`.
 */
export function resultGrid(columns, rows, { skipped = 0, visibleRows = VISIBLE_ROWS } = {}) {
  const styles = columns.map(({ type }) => (NUMBER_TYPES.includes(type) ? "number" : undefined));
  const headings = [
    h("th", { class: "number" }, "#"),
    ...columns.map(({ name }, i) => h("th", { class: styles[i], scope: "col" }, name)),
  ];
  const body = h("tbody");
  const table = h("table", {}, h("thead", {}, h("tr", {}, headings)), body);
  const track = h("div", {}, table);
  const element = h(
    "div",
    { class: "grid", tabindex: 0, role: "group", "aria-label": "Rows", style: `--row: ${ROW_PX}px`, onscroll: draw },
    track,
  );
  let drawn = "";

  /** @param {Value} value @param {number} i */
  function cell(value, i) {
    if (value === null) return h("td", { class: styles[i] }, h("i", { class: "muted" }, "NULL"));
    if (value.length <= 60 && !value.includes("\n")) return h("td", { class: styles[i] }, value);
    const onclick = () => showText(columns[i].name, value);
    return h(
      "td",
      {},
      h(
        "button",
        { onclick, title: "Show the whole value" },
        format.shorten(value, CELL_LENGTH_MAX).replaceAll("\n", "↵"),
      ),
    );
  }

  function draw() {
    const visible = Math.min(rows.length, visibleRows);
    const hidden = rows.length - visible;
    const height = (visible + 1) * ROW_PX;
    track.style.height = `${height + Math.min(hidden * ROW_PX, SCROLL_PX_MAX)}px`;
    const scrollbar = element.offsetHeight - element.clientHeight;
    element.style.height = `${height + scrollbar}px`;
    table.ariaRowCount = String(rows.length + 1);
    const share = element.scrollTop / Math.max(1, element.scrollHeight - element.clientHeight);
    const first = Math.round(hidden * Math.min(1, Math.max(0, share)));
    if (drawn === `${first} ${visible}`) return;
    drawn = `${first} ${visible}`;
    // Columns only grow, so that they do not jitter during scrolling.
    headings.map((it) => it.offsetWidth).forEach((width, i) => (headings[i].style.minWidth = `${width}px`));
    fill(
      body,
      rows
        .slice(first, first + visible)
        .map((row, i) =>
          h(
            "tr",
            { "aria-rowindex": first + i + 2 },
            h("th", { class: "number", scope: "row" }, format.count(skipped + first + i + 1)),
            JSON.parse(row).map(cell),
          ),
        ),
    );
  }

  new ResizeObserver(() => requestAnimationFrame(draw)).observe(element);
  return { element, draw };
}

/**
 * Saves rows as CSV in the form that COPY reads: NULL is an empty field, and every other value is quoted.
 * @param {Column[]} columns
 * @param {string[]} rows
 */
export async function downloadCsv(columns, rows) {
  /** @param {Value[]} values */
  const line = (values) =>
    `${values.map((value) => (value === null ? "" : `"${value.replaceAll('"', '""')}"`)).join(",")}\n`;
  const parts = [line(columns.map(({ name }) => name))];
  for (let start = 0; start < rows.length; start += CSV_BATCH_ROWS) {
    parts.push(
      rows
        .slice(start, start + CSV_BATCH_ROWS)
        .map((row) => line(JSON.parse(row)))
        .join(""),
    );
    await yieldToBrowser();
  }
  const href = URL.createObjectURL(new Blob(parts, { type: "text/csv" }));
  h("a", { href, download: "result.csv" }).click();
  URL.revokeObjectURL(href);
}
