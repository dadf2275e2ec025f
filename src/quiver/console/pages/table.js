// The page of one table: its columns, indexes, partitions and segments.

import { query } from "../api.js";
import { h } from "../dom.js";
import * as format from "../format.js";
import { recallCard } from "../recall.js";
import { isVectorType, readColumns } from "../vectors.js";
import { badge, button, card, empty, heading, loader, meter, pagedTable } from "../widgets.js";
import { readSearchable } from "./search.js";
import { readTables, storageTiles, tableList } from "./tables.js";

/** @import { Row } from "../api.js" */

const INDEXES = `SELECT c.oid, c.relname, am.amname, pg_catalog.pg_get_indexdef(c.oid) AS definition,
  q.bytes, q.cached_bytes, q.segments, q.indexed_segments, q.recall
FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_am am ON am.oid = c.relam
LEFT JOIN quiver.indexes q ON q.indexrelid = c.oid WHERE i.indrelid = $1 ORDER BY c.relname`;

/** @param {AbortSignal} pageSignal @param {string} oid */
export function tablePage(pageSignal, oid) {
  const body = loader(pageSignal, "stack");

  /** @param {AbortSignal} signal @returns {Promise<import("../dom.js").Child[]>} */
  async function render(signal) {
    const [relation] = await query(signal, "SELECT relkind FROM pg_class WHERE oid = $1", oid);
    const isPartitioned = relation?.relkind === "p";
    const table = (await readTables(signal, isPartitioned ? undefined : oid)).find((it) => it.oid === oid);
    const back = h("a", { href: "#/tables" }, "All tables");
    if (!table) return [empty("This table does not exist", "It may have been dropped. ", back)];
    const columns = await readColumns(signal, oid);
    const indexes = await query(signal, INDEXES, oid);
    const segments = await query(
      signal,
      "SELECT * FROM quiver.segments WHERE relid = $1 ORDER BY state, shard, segment",
      oid,
    );
    const vectorIndexes = indexes.filter((it) => it.amname === "hnsw" || it.amname === "ivfflat");
    const hasVectors = columns.some((it) => it.is_readable === "t" && isVectorType(it.typname));
    const isSearchable = (await readSearchable(signal, oid))[0]?.oid === oid;
    return [
      heading(
        table.name,
        table.parent ? h("a", { href: `#/tables/${table.parent}` }, "Parent table") : back,
        columns.some((it) => it.is_readable === "t") &&
          h("a", { class: "button", href: `#/tables/${oid}/rows` }, "Browse rows"),
        isSearchable && h("a", { class: "button", href: `#/search/${oid}` }, "Search rows"),
        hasVectors && h("a", { class: "button", href: `#/explore/${oid}` }, "Explore vectors"),
        button("Refresh", () => body.load(render)),
      ),
      table.figures
        ? storageTiles(table.figures)
        : h(
            "p",
            { class: "message" },
            "Counts and sizes are hidden, because your role may not read all of this table or of its partitions.",
          ),
      isPartitioned &&
        card(
          "Partitions",
          table.partitions.length ? tableList(table.partitions) : empty("This table has no partitions yet"),
        ),
      card("Indexes", indexList(indexes)),
      vectorIndexes.length > 0 && recallCard(signal, vectorIndexes),
      h(
        "div",
        { class: "pair" },
        card("Columns", columnList(columns)),
        !isPartitioned && table.figures && card("Segments", segmentList(segments)),
      ),
    ];
  }

  void body.load(render);
  return [body.element];
}

/** @param {Row[]} columns */
function columnList(columns) {
  return pagedTable(columns, [
    ["Column", (it) => it.attname, "wide"],
    ["Type", (it) => h("code", {}, it.type)],
    ["Nullable", (it) => (it.attnotnull === "t" ? "no" : "yes")],
  ]);
}

/** @param {Row[]} indexes */
function indexList(indexes) {
  if (!indexes.length) return empty("This table has no indexes", "Its searches are exact, and read every row.");
  return pagedTable(indexes, [
    [
      "Index",
      (it) => [h("span", {}, it.relname), badge(it.amname), h("small", {}, h("code", {}, it.definition))],
      "wide",
    ],
    ["Size", (it) => format.bytes(it.bytes), "number"],
    ["Indexed segments", (it) => meter(it.indexed_segments, it.segments, `${it.indexed_segments} of ${it.segments}`)],
    ["Cached", (it) => meter(it.cached_bytes, it.bytes)],
    ["Rechecked recall", (it) => format.percent(it.recall), "number"],
  ]);
}

/** @param {Row[]} segments */
function segmentList(segments) {
  if (!segments.length) return empty("This table has no segments", "The first row starts a growing segment.");
  return pagedTable(segments, [
    ["State", (it) => badge(it.state, it.state === "growing" ? "good" : "neutral")],
    ["Shard", (it) => it.shard, "number"],
    ["Rows", (it) => format.count(it.live_rows), "number"],
    ["Deleted", (it) => format.count(it.dead_rows), "number"],
    ["Size", (it) => format.bytes(it.bytes), "number"],
    ["Cached", (it) => (it.state === "growing" ? "in memory" : meter(it.cached_bytes, it.bytes))],
  ]);
}
