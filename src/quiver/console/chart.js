// Line charts. Positions are percentages, so a chart fits its container while its text keeps its size.

import { h, svg } from "./dom.js";

/** @typedef {{ticks: number[], format: (value: number) => string}} Axis The first and the last tick are its ends. */
/** @typedef {{x: number, y: number, label?: string}} Point A `y` of NaN leaves a gap. */
/** @typedef {{name: string, points: Point[]}} Series */

/**
 * Round values at equal steps that cover a range.
 * @param {number} low
 * @param {number} high
 */
export function roundTicks(low, high) {
  const rough = (high - low || 1) / 4;
  const magnitude = 10 ** Math.floor(Math.log10(rough));
  const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= rough) ?? 10);
  const first = Math.floor(low / step);
  const length = Math.max(2, Math.ceil(high / step - 1e-9) - first + 1);
  return Array.from({ length }, (_, i) => (first + i) * step);
}

/** @param {string} title @param {Axis} xAxis @param {Axis} yAxis @param {Series[]} series */
export function lineChart(title, xAxis, yAxis, series) {
  /** @param {Axis} axis @param {number} value */
  const share = ({ ticks }, value) => (value - ticks[0]) / (ticks[ticks.length - 1] - ticks[0] || 1);
  /** @param {number} value */
  const x = (value) => `${100 * share(xAxis, value)}%`;
  /** @param {number} value */
  const y = (value) => `${100 - 100 * share(yAxis, value)}%`;
  /** @param {Point} point @param {number} i @param {Point[]} points */
  function marks(point, i, points) {
    if (Number.isNaN(point.y)) return [];
    const previous = points[i - 1];
    return [
      previous &&
        !Number.isNaN(previous.y) &&
        svg("line", { x1: x(previous.x), y1: y(previous.y), x2: x(point.x), y2: y(point.y) }),
      svg(
        "circle",
        { cx: x(point.x), cy: y(point.y), r: point.label ? 4 : 1.5 },
        svg("title", {}, point.label ?? yAxis.format(point.y)),
      ),
    ];
  }
  return h(
    "figure",
    { class: "chart" },
    h(
      "figcaption",
      {},
      series.map(({ name }, i) => h("span", {}, h("i", { class: `swatch series-${i}` }), name)),
    ),
    svg(
      "svg",
      { role: "img", "aria-label": title },
      yAxis.ticks.flatMap((tick) => [
        svg("line", { x1: 0, x2: "100%", y1: y(tick), y2: y(tick) }),
        svg("text", { x: -10, y: y(tick), dy: 4, "text-anchor": "end" }, yAxis.format(tick)),
      ]),
      xAxis.ticks.map((tick) =>
        svg("text", { x: x(tick), y: "100%", dy: 20, "text-anchor": "middle" }, xAxis.format(tick)),
      ),
      series.map(({ points }, i) => svg("g", { class: `series-${i}` }, points.flatMap(marks))).reverse(),
    ),
  );
}
