// The Explore page: a map of a sample of a vector column, and the nearest neighbours of a row.

import { fill, h } from "../dom.js";
import * as format from "../format.js";
import { ScatterMap, colourScale } from "../map.js";
import { project } from "../projection.js";
import { SOURCES_MAX, VectorColumn, readSources } from "../vectors.js";
import { SETTINGS_ADVICE, button, empty, field, heading, loader } from "../widgets.js";

/** @import { Distance, Item } from "../vectors.js" */
/** @import { Group } from "../map.js" */
/** @import { Position } from "../projection.js" */

const SAMPLE_SIZES = [500, 2000, 5000];
const NEIGHBOURS = 10;
const LISTED_ROWS = 50;
/** A column with more different values than this is not chosen for the colours by default. */
const CATEGORIES_MAX = 60;

/** @param {AbortSignal} signal @param {string[]} path The oid of a table and the number of a column, both optional. */
export function explorePage(signal, [oid, attnum]) {
  const body = loader(signal, "stack");
  void body.load(async () => {
    const sources = await readSources(signal, oid || undefined);
    const source = sources.find((it) => (!oid || it.oid === oid) && (!attnum || it.attnum === attnum));
    if (!source) {
      return h(
        "div",
        { class: "card" },
        empty(
          "There is no vector column that your role may read here",
          "Choose one of the ",
          h("a", { href: "#/tables" }, "tables"),
          ", or run ",
          h("code", {}, "quiver demo"),
          " for sample data.",
        ),
      );
    }
    const picker = h(
      "select",
      {},
      sources.map((it) =>
        h(
          "option",
          { value: `${it.oid}/${it.attnum}`, selected: it === source },
          `${it.nspname}.${it.relname} · ${it.attname}`,
        ),
      ),
      sources.length === SOURCES_MAX && h("option", { disabled: true }, "Open other tables from the Tables page"),
    );
    picker.onchange = () => (location.hash = `#/explore/${picker.value}`);
    return sampler(signal, await VectorColumn.open(signal, source), picker);
  });
  return [
    heading("Explore", "Similar rows lie close together. Click a point to see its nearest neighbours."),
    body.element,
  ];
}

/**
 * The controls, and below them the current sample.
 * @param {AbortSignal} pageSignal
 * @param {VectorColumn} column
 * @param {HTMLElement} picker
 */
function sampler(pageSignal, column, picker) {
  const view = loader(pageSignal);
  const [colour, label] = [0, 1].map(() =>
    h(
      "select",
      { disabled: !column.others.length },
      column.others.map((it) => h("option", {}, it.attname)),
    ),
  );
  colour.selectedIndex = label.selectedIndex = -1;
  const distance = h(
    "select",
    { onchange: resample },
    column.distances.map((it) =>
      h("option", { selected: it === column.indexed[0] }, it.name, column.indexed.includes(it) && " (indexed)"),
    ),
  );
  const size = h(
    "select",
    { onchange: resample },
    SAMPLE_SIZES.map((value, i) => h("option", { value, selected: i === 1 }, format.plural(value, "row"))),
  );
  let hasDefaults = false;

  function resample() {
    void view.load(async (signal) => {
      const items = await column.sample(signal, Number(size.value));
      if (!items.length)
        return h(
          "div",
          { class: "card" },
          empty("There are no vectors to show", "The column is empty, or a policy hides its rows. ", SETTINGS_ADVICE),
        );
      if (!hasDefaults) [colour.selectedIndex, label.selectedIndex] = defaultColumns(column, items);
      hasDefaults = true;
      const chosen = column.distances[distance.selectedIndex];
      const layout = await project(
        signal,
        items.map((item) => item.vector),
        chosen.name === "Cosine",
      );
      return explorer(signal, { column, items, layout, distance: chosen }, colour, label);
    }, "Reading a sample and laying it out…");
  }

  resample();
  const fields = [
    field("Vector column", picker),
    field("Colour by", colour),
    field("Label by", label),
    field("Distance", distance),
    field("Sample", size),
  ];
  return [h("div", { class: "toolbar" }, fields, button("Resample", resample)), view.element];
}

/**
 * Guesses the column that sorts the rows into categories, and the one that names them. Text is preferred for both.
 * @param {VectorColumn} column
 * @param {Item[]} items
 */
function defaultColumns(column, items) {
  const candidates = column.others.map((it, index) => ({
    index,
    isText: it.typcategory === "S" || it.typcategory === "E",
    distinct: new Set(items.map((item) => item.values[index])).size,
  }));
  const [category] = candidates
    .filter(({ distinct }) => distinct > 1 && distinct <= Math.min(CATEGORIES_MAX, items.length / 2))
    .sort((a, b) => Number(b.isText) - Number(a.isText) || b.distinct - a.distinct);
  const name = candidates.find(
    ({ index, isText, distinct }) => isText && distinct > items.length / 2 && column.others[index] !== column.key,
  );
  return [category?.index ?? 0, name?.index ?? 0];
}

/** @param {Group} group */
function swatch({ colour }) {
  return h("i", { class: "swatch", style: `color: ${colour}` });
}

/**
 * The map with its legend, and beside it either the rows of the sample or the selected row.
 * @param {AbortSignal} sampleSignal
 * @param {{column: VectorColumn, items: Item[], layout: Awaited<ReturnType<typeof project>>, distance: Distance}} sample
 * @param {HTMLSelectElement} colour
 * @param {HTMLSelectElement} label
 */
function explorer(sampleSignal, { column, items, layout, distance }, colour, label) {
  const map = new ScatterMap(layout.positions);
  const legend = h("div", { class: "legend", role: "group", "aria-label": "Legend" });
  const search = h("input", {
    type: "search",
    placeholder: "Find in the sample",
    "aria-label": "Find in the sample",
    oninput: showRows,
  });
  const panel = loader(sampleSignal, "panel");
  panel.element.tabIndex = -1;
  let scale = colourScale([], false);
  /** @type {Group | null} The group that was singled out in the legend. */
  let focused = null;
  /** @type {Item | null} */
  let selected = null;

  /** @param {Item} item */
  const groupOf = (item) => scale.groupOf(item.values[colour.selectedIndex]);
  /** @param {Item} item */
  const labelOf = (item) =>
    item.values.length ? (item.values[label.selectedIndex] ?? "NULL") : format.shorten(item.vector, 60);
  /** @param {Item} item @param {Position} position */
  const dot = (item, position) => ({
    position,
    colour: groupOf(item).colour,
    label: labelOf(item),
    select: () => showNeighbours(item),
  });
  /** @param {Item} item @param {string} [figure] */
  const entry = (item, figure) =>
    h(
      "li",
      {},
      h(
        "button",
        { onclick: () => showNeighbours(item) },
        swatch(groupOf(item)),
        h("span", {}, labelOf(item)),
        h("small", {}, figure),
      ),
    );

  /** @param {Item} item */
  function matches(item) {
    const text = search.value.trim().toLowerCase();
    return (
      (!focused || groupOf(item) === focused) &&
      (!text || item.values.some((value) => value?.toLowerCase().includes(text)))
    );
  }

  /** @param {Item[]} marked */
  function draw(marked) {
    map.show(
      items.map((item, i) => ({ ...dot(item, layout.positions[i]), isDimmed: !selected && !matches(item) })),
      marked.map((item) => dot(item, layout.positions[items.indexOf(item)] ?? layout.locate(item.vector))),
    );
  }

  function showRows() {
    selected = null;
    draw([]);
    const found = items.filter(matches);
    void panel.load(async () =>
      found.length
        ? [
            h("h2", {}, `${format.plural(found.length, "row")} in the sample`),
            h(
              "ul",
              { class: "entries" },
              found.slice(0, LISTED_ROWS).map((item) => entry(item)),
            ),
            found.length > LISTED_ROWS && h("small", {}, `These are the first ${LISTED_ROWS}. Search to find others.`),
          ]
        : empty("No row of the sample matches", "A larger sample may include it."),
    );
  }

  /** @param {Item} item */
  function showNeighbours(item) {
    selected = item;
    draw([item]);
    // The clicked entry is about to disappear, and the keyboard focus must not be lost with it.
    if (panel.element.contains(document.activeElement)) panel.element.focus({ preventScroll: true });
    void panel.load(async (signal) => {
      const found = await column.neighbours(signal, item, distance, NEIGHBOURS);
      draw([item, ...found.map((it) => it.item)]);
      return [
        h("div", { class: "selected" }, h("h2", {}, format.shorten(labelOf(item), 80)), button("Back", showRows)),
        h("h3", {}, "Nearest in the whole table"),
        h(
          "ol",
          { class: "entries", "aria-label": "Nearest neighbours" },
          found.map((it) => entry(it.item, Number(it.distance).toFixed(3))),
        ),
        h("h3", {}, "This row"),
        h(
          "dl",
          {},
          column.others.flatMap((it, i) => [h("dt", {}, it.attname), h("dd", {}, item.values[i] ?? "NULL")]),
        ),
      ];
    }, "Searching…");
  }

  function restyle() {
    scale = colourScale(
      items.map((item) => item.values[colour.selectedIndex]),
      column.others[colour.selectedIndex]?.typcategory === "N",
    );
    focused = null;
    const used = new Set(column.others.length ? items.map(groupOf) : []);
    const groups = scale.groups.filter((group) => used.has(group));
    /** @param {Group} group */
    function toggle(group) {
      focused = focused === group ? null : group;
      groups.forEach((it, i) => (legend.children[i].ariaPressed = String(it === focused)));
      showRows();
    }
    fill(
      legend,
      groups.map((group) =>
        h(
          "button",
          { "aria-pressed": "false", onclick: () => toggle(group) },
          swatch(group),
          format.shorten(group.name, 30),
        ),
      ),
    );
    if (selected) showNeighbours(selected);
    else showRows();
  }

  colour.onchange = label.onchange = restyle;
  restyle();
  return h(
    "div",
    { class: "explorer" },
    h("div", { class: "card" }, map.element, legend),
    h("section", { class: "card", "aria-label": "Rows" }, search, panel.element),
  );
}
