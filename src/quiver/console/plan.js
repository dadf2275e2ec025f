// Draws the output of EXPLAIN (FORMAT JSON) as a tree.

import { h } from "./dom.js";
import * as format from "./format.js";
import { badge, card, meter } from "./widgets.js";

/** @typedef {{"Node Type": string, Detail?: string, Plans?: Operator[], output_rows?: number, elapsed_compute?: number}} Operator */

/** Counters that are shown in another way, or that say nothing about the plan. */
const OMITTED = /^(output_|elapsed_compute$|Actual Rows$)|_timestamp$/;

/** @param {string} json */
export function planTree(json) {
  /** @type {[{Plan: Operator, "Planning Time"?: number, "Execution Time"?: number}]} */
  const [{ Plan: root, "Planning Time": planning, "Execution Time": execution }] = JSON.parse(json);
  return card(
    "Plan",
    h("ul", { class: "plan" }, branch(root, totalNanoseconds(root))),
    execution !== undefined &&
      h(
        "p",
        { class: "footer" },
        `Planned in ${format.milliseconds(planning)}, executed in ${format.milliseconds(execution)}.`,
      ),
  );
}

/** @param {Operator} operator @returns {number} */
function totalNanoseconds({ Plans = [], elapsed_compute = 0 }) {
  return Plans.reduce((sum, input) => sum + totalNanoseconds(input), elapsed_compute);
}

/** @param {Operator} operator @param {number} total @returns {HTMLElement} */
function branch(operator, total) {
  const { Detail = "", Plans = [], output_rows: rows, elapsed_compute: nanoseconds } = operator;
  const counters = Object.entries(operator)
    .filter(([name, value]) => typeof value === "number" && value && !OMITTED.test(name))
    .sort(([a], [b]) => a.localeCompare(b))
    .map(
      ([name, value]) =>
        `${name.replaceAll("_", " ")}: ${/time/.test(name) ? format.milliseconds(Number(value) / 1e6) : format.count(Number(value))}`,
    );
  return h(
    "li",
    {},
    h(
      "details",
      { open: true },
      h(
        "summary",
        {},
        h("strong", {}, operator["Node Type"].replace(/Exec$/, "")),
        rows !== undefined && badge(format.plural(rows, "row")),
        nanoseconds ? meter(nanoseconds, total, format.milliseconds(nanoseconds / 1e6)) : null,
      ),
      h(
        "p",
        {},
        h("code", {}, format.shorten(Detail.replace(/^\w+(: |$)/, ""), 2000)),
        h("small", {}, counters.join(" · ")),
      ),
      Plans.length > 0 &&
        h(
          "ul",
          {},
          Plans.map((input) => branch(input, total)),
        ),
    ),
  );
}
