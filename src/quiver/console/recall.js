// Measures the recall of a vector index with quiver.measure_recall, and draws the curve.

import { query } from "./api.js";
import { lineChart, roundTicks } from "./chart.js";
import { fill, h } from "./dom.js";
import * as format from "./format.js";
import { card, empty, field, loader, table } from "./widgets.js";

/** @import { Row } from "./api.js" */

const MEASURE =
  "SELECT * FROM quiver.measure_recall($1::oid::regclass, k => $2::int, samples => $3::int, filter => $4::text) ORDER BY value";

/** @param {AbortSignal} pageSignal @param {Row[]} indexes */
export function recallCard(pageSignal, indexes) {
  const index = h(
    "select",
    {},
    indexes.map((it) => h("option", { value: it.oid }, it.relname)),
  );
  const k = h("input", { type: "number", min: 1, value: 10, required: true });
  const samples = h("input", { type: "number", min: 1, value: 50, required: true });
  const filter = h("input", { placeholder: "price < 10", spellcheck: "false" });
  const result = loader(pageSignal);
  fill(
    result.element,
    empty(
      "How many of the true neighbours does the index find?",
      "Each sampled search also runs exactly, which reads the whole table.",
    ),
  );

  /** @param {Event} event */
  function onsubmit(event) {
    event.preventDefault();
    const parameters = [index.value, k.value, samples.value, filter.value.trim() || null];
    void result.load(
      async (signal) => curve(await query(signal, MEASURE, ...parameters)),
      "Measuring… Leave the page to stop.",
    );
  }

  const fields = [
    field("Index", index),
    field("Neighbours", k),
    field("Searches", samples),
    field("Filter (optional)", filter),
  ];
  return card(
    "Recall",
    h("form", { class: "toolbar", onsubmit }, fields, h("button", { class: "primary" }, "Measure recall")),
    result.element,
  );
}

/** @param {Row[]} rows */
function curve(rows) {
  if (!rows.length) return empty("There is nothing to measure", "No row with a vector passes the filter.");
  const [{ setting, exact_ms }] = rows;
  const points = rows.map((row, x) => ({
    x,
    y: Number(row.recall),
    label: `${format.percent(row.recall)} in ${format.milliseconds(row.mean_ms)}`,
  }));
  const chart = lineChart(
    "Recall curve",
    { ticks: [...rows.keys()], format: (x) => format.count(rows[x].value) },
    { ticks: roundTicks(Math.min(0.9, ...points.map(({ y }) => y)), 1), format: format.percent },
    [{ name: `Mean recall by ${setting}`, points }],
  );
  const figures = table(rows, [
    [setting, (row) => row.value, "number"],
    ["Recall", (row) => format.percent(row.recall), "number"],
    ["Worst", (row) => format.percent(row.min_recall), "number"],
    ["Time", (row) => format.milliseconds(row.mean_ms), "number"],
  ]);
  return [
    h("div", { class: "pair" }, chart, figures),
    h("p", { class: "footer" }, `An exact search takes ${format.milliseconds(exact_ms)}.`),
  ];
}
