// The Tables page: all tables of the database, with their rows and sizes.

import { query } from "../api.js";
import { fill, h } from "../dom.js";
import * as format from "../format.js";
import { badge, button, empty, field, heading, loader, meter, pagedTable, tiles } from "../widgets.js";

/**
 * @typedef {object} Table
 * @property {string} oid
 * @property {string} name
 * @property {string | null} parent
 * @property {Table[]} partitions
 * @property {Record<string, number> | null} figures Including those of the partitions. Null if the role may not see all of them.
 */

const FIGURES = ["live_rows", "growing_rows", "segments", "bytes", "index_bytes", "cached_bytes"];

const TABLES = `SELECT c.oid, n.nspname || '.' || c.relname AS name, i.inhparent, ${FIGURES}
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN pg_inherits i ON i.inhrelid = c.oid LEFT JOIN quiver.tables t ON t.relid = c.oid
WHERE c.relkind IN ('r', 'p', 'm') AND c.relpersistence <> 't'
  AND n.nspname NOT IN ('pg_catalog', 'information_schema', 'pg_subscriptions')`;

/** @param {(Record<string, format.Figure> | null)[]} parts */
function sum(parts) {
  return Object.fromEntries(
    FIGURES.map((name) => [name, parts.reduce((total, it) => total + Number(it?.[name] ?? 0), 0)]),
  );
}

/**
 * Reads all tables in the order of their names, or a single one that has no partitions.
 * @param {AbortSignal} signal
 * @param {string} [oid]
 */
export async function readTables(signal, oid) {
  const rows = await (oid ? query(signal, `${TABLES} AND c.oid = $1`, oid) : query(signal, `${TABLES} ORDER BY name`));
  /** @type {Table[]} */
  const tables = rows.map((row) => ({
    oid: String(row.oid),
    name: String(row.name),
    parent: row.inhparent,
    partitions: [],
    figures: row.live_rows === null ? null : sum([row]),
  }));
  const byOid = new Map(tables.map((table) => [table.oid, table]));
  for (const table of tables) if (table.parent) byOid.get(table.parent)?.partitions.push(table);
  /** @param {Table} table @returns {Table["figures"]} */
  function addPartitions(table) {
    const parts = table.partitions.map(addPartitions);
    if (parts.length) table.figures = parts.includes(null) ? null : sum(parts);
    return table.figures;
  }
  tables.filter((table) => !table.parent).forEach(addPartitions);
  return tables;
}

/** @param {Record<string, number>} figures */
export function storageTiles(figures) {
  return tiles(
    ["Rows", format.count(figures.live_rows), `${format.count(figures.growing_rows)} in growing segments`],
    ["Sealed segments", format.count(figures.segments)],
    ["Sealed size", format.bytes(figures.bytes), `${format.bytes(figures.index_bytes)} of it in indexes`],
    [
      "Cached",
      format.percent(figures.cached_bytes / figures.bytes),
      `${format.bytes(figures.cached_bytes)} cached by the leader`,
    ],
  );
}

/** @param {Table[]} tables */
export function tableList(tables) {
  return pagedTable(tables, [
    [
      "Table",
      (it) => [
        h("a", { href: `#/tables/${it.oid}` }, it.name),
        it.partitions.length > 0 && badge(format.plural(it.partitions.length, "partition")),
        !it.figures && badge("restricted"),
      ],
      "wide",
    ],
    ["Rows", (it) => format.count(it.figures?.live_rows), "number"],
    ["Growing rows", (it) => format.count(it.figures?.growing_rows), "number"],
    ["Sealed segments", (it) => format.count(it.figures?.segments), "number"],
    ["Size", (it) => format.bytes(it.figures?.bytes), "number"],
    ["Index size", (it) => format.bytes(it.figures?.index_bytes), "number"],
    ["Cached", (it) => meter(it.figures?.cached_bytes, it.figures?.bytes)],
  ]);
}

/** @param {AbortSignal} signal */
export function tablesPage(signal) {
  const body = loader(signal, "stack");
  const subtitle = h("span", {}, "In this database");
  const search = h("input", { type: "search", placeholder: "Part of a name" });
  const order = h("select", {}, new Option("Name", ""), new Option("Rows", "live_rows"), new Option("Size", "bytes"));

  async function render() {
    const tables = await readTables(signal);
    const roots = tables.filter((table) => !table.parent);
    fill(subtitle, `${format.plural(roots.length, "table")} in this database`);
    const list = h("div", { class: "card" });
    if (!tables.length) {
      fill(
        list,
        empty(
          "There are no tables yet",
          "Create one on the ",
          h("a", { href: "#/query" }, "Query page"),
          ", or log in to another database.",
        ),
      );
      return list;
    }
    function show() {
      const text = search.value.trim().toLowerCase();
      const found = text ? tables.filter((table) => table.name.toLowerCase().includes(text)) : [...roots];
      const key = order.value;
      if (key) found.sort((a, b) => (b.figures?.[key] ?? -1) - (a.figures?.[key] ?? -1));
      fill(list, found.length ? tableList(found) : empty("No table matches", "Try a shorter part of the name."));
    }
    search.oninput = order.onchange = show;
    show();
    // Totals that left out the restricted tables would be misleading.
    const figures = roots.map((table) => table.figures);
    return figures.includes(null) ? list : [storageTiles(sum(figures)), list];
  }

  void body.load(render);
  return [
    heading(
      "Tables",
      subtitle,
      field("Find", search),
      field("Sort by", order),
      button("Refresh", () => body.load(render)),
    ),
    body.element,
  ];
}
