// A scatter plot that can be zoomed, dragged and clicked, and the colours of its points.

import { fill, h } from "./dom.js";
import * as format from "./format.js";
import { button } from "./widgets.js";

/** @import { Value } from "./api.js" */
/** @import { Position } from "./projection.js" */
/** @typedef {{name: string, colour: string}} Group */
/** @typedef {{position: Position, colour: string, label: string, isDimmed?: boolean, select: () => void}} Dot */

/** These colours stand out from both the light and the dark background. */
const PALETTE = [
  "#3b82f6",
  "#f08c1a",
  "#22a55b",
  "#e5484d",
  "#9b6cf0",
  "#12b5cb",
  "#e861b3",
  "#a8b012",
  "#a9713f",
  "#5a5fc7",
  "#e9c229",
  "#2f8079",
];
const RAMP = ["#6d4bb8", "#3f7cc4", "#1fa3a0", "#6cbd4c", "#e5b917"];
const OTHER = { name: "other", colour: "#a3abb580" };
const MARGIN_PX = 28;
const REACH_PX = 14;
const ZOOM_MAX = 60;

/**
 * Assigns colours to the values of a column: to its most frequent values, or to the quantiles of many different numbers.
 * @param {Value[]} values
 * @param {boolean} isNumeric
 * @returns {{groups: Group[], groupOf: (value: Value) => Group}}
 */
export function colourScale(values, isNumeric) {
  /** @type {Map<Value, number>} */
  const counts = new Map();
  for (const value of values) counts.set(value, (counts.get(value) ?? 0) + 1);
  if (isNumeric && counts.size > PALETTE.length) {
    const sorted = values
      .map((value) => Number(value ?? NaN))
      .filter(Number.isFinite)
      .sort((a, b) => a - b);
    const bounds = [...new Set(RAMP.map((_, i) => sorted[Math.floor((i * sorted.length) / RAMP.length)]))];
    const ranges = bounds.map((bound, i) => ({ name: `from ${bound}`, colour: RAMP[i] }));
    return {
      groups: [...ranges, OTHER],
      groupOf: (value) => ranges[bounds.findLastIndex((bound) => bound <= Number(value ?? NaN))] ?? OTHER,
    };
  }
  const frequent = [...counts].sort(([, a], [, b]) => b - a).slice(0, PALETTE.length);
  const groups = new Map(frequent.map(([value], i) => [value, { name: value ?? "NULL", colour: PALETTE[i] }]));
  return { groups: [...groups.values(), OTHER], groupOf: (value) => groups.get(value) ?? OTHER };
}

export class ScatterMap {
  #canvas = h("canvas", { role: "img", "aria-label": "Map of the sample. Its rows are also in the list beside it." });
  #tooltip = h("div", { class: "tooltip", hidden: true });
  /** @type {Dot[]} */
  #dots = [];
  /** @type {Dot[]} The selected row, and then its neighbours. */
  #marked = [];
  #view = { zoom: 1, x: 0, y: 0 };
  #size = [0, 0];
  #frame = 0;
  #ranges;

  /** @param {Position[]} positions */
  constructor(positions) {
    this.#ranges = [0, 1].map((axis) => {
      const values = positions.map((position) => position[axis]);
      const [low, high] = [Math.min(...values), Math.max(...values)];
      return { middle: (low + high) / 2, length: high - low || 1 };
    });
    const controls = h(
      "div",
      { class: "toolbar" },
      button("+", () => this.#zoom(1.6), { "aria-label": "Zoom in" }),
      button("−", () => this.#zoom(1 / 1.6), { "aria-label": "Zoom out" }),
      button("Fit", () => this.#zoom(0)),
    );
    this.element = h("div", { class: "map" }, this.#canvas, controls, this.#tooltip);
    new ResizeObserver(() => this.#redraw()).observe(this.element);
    this.#listen();
  }

  /** @param {Dot[]} dots @param {Dot[]} marked */
  show(dots, marked) {
    [this.#dots, this.#marked] = [dots, marked];
    this.#redraw();
  }

  #listen() {
    const canvas = this.#canvas;
    let dragged = 0;
    canvas.onpointerdown = (event) => {
      dragged = 0;
      canvas.setPointerCapture(event.pointerId);
    };
    canvas.onpointermove = (event) => {
      if (!canvas.hasPointerCapture(event.pointerId)) return this.#hover(event);
      dragged += Math.hypot(event.movementX, event.movementY);
      this.#view.x += event.movementX;
      this.#view.y += event.movementY;
      this.#redraw();
    };
    canvas.onpointerleave = () => (this.#tooltip.hidden = true);
    canvas.onclick = (event) => dragged < REACH_PX / 2 && this.#dotAt(event)?.select();
    canvas.onwheel = (event) => {
      event.preventDefault();
      this.#zoom(Math.exp(-event.deltaY / 400), [event.offsetX, event.offsetY]);
    };
  }

  /** @param {MouseEvent} event */
  #hover(event) {
    const dot = this.#dotAt(event);
    this.#canvas.style.cursor = dot ? "pointer" : "grab";
    this.#tooltip.hidden = !dot;
    if (!dot) return;
    fill(this.#tooltip, format.shorten(dot.label, 100));
    const left = Math.min(event.offsetX + REACH_PX, this.#size[0] - this.#tooltip.offsetWidth);
    this.#tooltip.style.translate = `${left}px ${Math.max(0, event.offsetY - this.#tooltip.offsetHeight - 6)}px`;
  }

  /** @param {MouseEvent} event */
  #dotAt({ offsetX, offsetY }) {
    let nearest;
    let reach = REACH_PX;
    for (const dot of [...this.#marked, ...this.#dots]) {
      const [x, y] = this.#pixel(dot);
      const distance = Math.hypot(x - offsetX, y - offsetY);
      if (distance < reach && !dot.isDimmed) [nearest, reach] = [dot, distance];
    }
    return nearest;
  }

  /** @param {number} factor @param {number[]} [anchor] The pixel that stays in place. The default is the selected row, or the centre. */
  #zoom(factor, anchor = this.#marked[0] && this.#pixel(this.#marked[0])) {
    const [x, y] = this.#size.map((length, axis) => (anchor ? anchor[axis] - length / 2 : 0));
    const view = this.#view;
    const zoom = Math.min(ZOOM_MAX, view.zoom * factor);
    const ratio = zoom / view.zoom;
    this.#view =
      zoom <= 1 ? { zoom: 1, x: 0, y: 0 } : { zoom, x: x + (view.x - x) * ratio, y: y + (view.y - y) * ratio };
    this.#redraw();
  }

  /** @param {Dot} dot @returns {Position} */
  #pixel({ position }) {
    const [x, y] = this.#ranges.map(({ middle, length }, axis) => {
      const size = this.#size[axis];
      return size / 2 + ((position[axis] - middle) / length) * (size - 2 * MARGIN_PX) * this.#view.zoom;
    });
    return [x + this.#view.x, y + this.#view.y];
  }

  #redraw() {
    cancelAnimationFrame(this.#frame);
    this.#frame = requestAnimationFrame(() => this.#draw());
  }

  #draw() {
    const canvas = this.#canvas;
    this.#size = [canvas.clientWidth, canvas.clientHeight];
    [canvas.width, canvas.height] = this.#size.map((length) => length * devicePixelRatio);
    const context = canvas.getContext("2d");
    if (!context) return;
    context.scale(devicePixelRatio, devicePixelRatio);
    /** @param {Dot} dot @param {number} radius */
    const disc = (dot, radius, colour = dot.colour) => {
      context.beginPath();
      context.arc(...this.#pixel(dot), radius, 0, 2 * Math.PI);
      context.fillStyle = colour;
      context.fill();
    };
    const spacing = Math.sqrt((this.#size[0] * this.#size[1] * this.#view.zoom) / this.#dots.length);
    const radius = Math.min(5, Math.max(2, spacing / 5));
    const [selected, ...neighbours] = this.#marked;
    for (const dot of this.#dots) {
      context.globalAlpha = dot.isDimmed ? 0.08 : selected ? 0.65 : 0.85;
      disc(dot, radius);
    }
    context.globalAlpha = 1;
    context.strokeStyle = "#737d89";
    context.beginPath();
    for (const neighbour of neighbours) {
      context.moveTo(...this.#pixel(selected));
      context.lineTo(...this.#pixel(neighbour));
    }
    context.stroke();
    for (const dot of this.#marked.toReversed()) {
      // One dark and one light ring make the dot stand out in either theme.
      const inner = dot === selected ? 7 : 3.5;
      disc(dot, inner + 3, "#1b2129");
      disc(dot, inner + 1.5, "#fff");
      disc(dot, inner);
    }
  }
}
