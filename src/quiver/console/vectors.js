// Finds vector columns, and reads samples and nearest neighbours from them.

import { identifier, query } from "./api.js";

/** @import { Row, Value } from "./api.js" */
/** @typedef {{vector: string, values: Value[]}} Item A row: its vector as text, and the beginnings of its other columns. */
/** @typedef {{name: string, operator: string, opclass: string}} Distance */

export const SOURCES_MAX = 500;
const COLUMNS_MAX = 50;
const VALUE_LENGTH_MAX = 300;
/** The most components that a sample of dense vectors holds. */
const COMPONENTS_MAX = 4_000_000;
const VECTOR_TYPES = ["vector", "halfvec", "sparsevec", "bit"];

const DISTANCES = [
  { name: "Cosine", operator: "<=>", opclass: "_cosine_ops" },
  { name: "Euclidean", operator: "<->", opclass: "_l2_ops" },
  { name: "Inner product", operator: "<#>", opclass: "_ip_ops" },
  { name: "Taxicab", operator: "<+>", opclass: "_l1_ops" },
];
const BIT_DISTANCES = [
  { name: "Hamming", operator: "<~>", opclass: "_hamming_ops" },
  { name: "Jaccard", operator: "<%>", opclass: "_jaccard_ops" },
];

const SOURCES = `SELECT c.oid, n.nspname, c.relname, a.attnum, a.attname, a.atttypmod, t.typname
FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE t.typname IN (${VECTOR_TYPES.map((name) => `'${name}'`)}) AND NOT a.attisdropped
  AND c.relkind IN ('r', 'p', 'm') AND c.relpersistence <> 't' AND (NOT c.relispartition OR c.oid = $1)
  AND pg_catalog.has_schema_privilege(n.oid, 'USAGE') AND pg_catalog.has_column_privilege(c.oid, a.attnum, 'SELECT')
ORDER BY c.oid <> $1, n.nspname, c.relname, a.attnum LIMIT ${SOURCES_MAX}`;

const COLUMNS = `SELECT a.attnum, a.attname, a.atttypid, a.attnotnull, t.typname, t.typcategory, pg_catalog.format_type(a.atttypid, a.atttypmod) AS type,
  pg_catalog.has_column_privilege(a.attrelid, a.attnum, 'SELECT') AS is_readable
FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`;

const INDEXES =
  "SELECT indkey, indisprimary, opcname FROM pg_index LEFT JOIN pg_opclass o ON o.oid = indclass[0] WHERE indrelid = $1";

/** @param {Value} name */
export function isVectorType(name) {
  return VECTOR_TYPES.includes(String(name));
}

/** @param {AbortSignal} signal @param {Value} oid */
export function readColumns(signal, oid) {
  return query(signal, COLUMNS, oid);
}

/**
 * The vector columns that the role may read, beginning with those of one table.
 * @param {AbortSignal} signal
 */
export function readSources(signal, firstOid = "0") {
  return query(signal, SOURCES, firstOid);
}

/** A vector column, with the other readable columns of its table. */
export class VectorColumn {
  /** @param {AbortSignal} signal @param {Row} source A row of `readSources`. */
  static async open(signal, source) {
    return new VectorColumn(source, await readColumns(signal, source.oid), await query(signal, INDEXES, source.oid));
  }

  /** @param {Row} source @param {Row[]} columns @param {Row[]} indexes */
  constructor(source, columns, indexes) {
    this.table = identifier(source.nspname, source.relname);
    this.vector = `t.${identifier(source.attname)}`;
    this.others = columns
      .filter((it) => it.is_readable === "t" && !isVectorType(String(it.typname).replace(/^_/, "")))
      .slice(0, COLUMNS_MAX);
    const primary = indexes.find((it) => it.indisprimary === "t");
    this.key = this.others.find((it) => it.attnum === primary?.indkey && it.typcategory !== "A");
    this.distances = source.typname === "bit" ? BIT_DISTANCES : DISTANCES;
    this.indexed = this.distances.filter(({ opclass }) =>
      indexes.some((it) => it.indkey === source.attnum && it.opcname?.endsWith(opclass)),
    );
    const dimensions = source.typname === "sparsevec" ? 1 : Math.max(1, Number(source.atttypmod));
    this.sampleMax = Math.ceil(COMPONENTS_MAX / dimensions);
    this.selectList = [
      `${this.vector} AS vector`,
      ...this.others.map((it, i) => `pg_catalog.left(t.${identifier(it.attname)}::text, ${VALUE_LENGTH_MAX}) AS c${i}`),
    ].join(", ");
  }

  /** @param {Row} row @returns {Item} */
  #item(row) {
    return { vector: String(row.vector), values: this.others.map((_, i) => row[`c${i}`]) };
  }

  /**
   * A uniform random sample of the rows that have a vector.
   * @param {AbortSignal} signal
   * @param {number} size
   */
  async sample(signal, size) {
    const random = `ORDER BY random() LIMIT ${Math.min(size, this.sampleMax)}`;
    const select = `SELECT ${this.selectList} FROM ${this.table} t WHERE ${this.vector} IS NOT NULL`;
    if (this.key) {
      // Choosing the keys first spares the server from reading every vector.
      const key = `t.${identifier(this.key.attname)}`;
      const [{ keys, count }] = await query(
        signal,
        `SELECT pg_catalog.array_agg(k) AS keys, count(*) FROM (SELECT ${key} AS k FROM ${this.table} t ${random}) chosen`,
      );
      const rows = await query(signal, `${select} AND ${key} = ANY ($1)`, keys);
      // If most vectors are NULL, only a scan finds enough of the others.
      if (rows.length >= Number(count) / 2) return rows.map((row) => this.#item(row));
    }
    return (await query(signal, `${select} ${random}`)).map((row) => this.#item(row));
  }

  /**
   * The rows of the whole table that are nearest to a row, without that row.
   * @param {AbortSignal} signal
   * @param {Item} item
   * @param {Distance} distance
   * @param {number} count
   */
  async neighbours(signal, item, { operator }, count) {
    const distance = `${this.vector} ${operator} $1`;
    const rows = await query(
      signal,
      `SELECT ${this.selectList}, ${distance} AS distance FROM ${this.table} t ORDER BY ${distance} LIMIT ${count + 1}`,
      item.vector,
    );
    const found = rows
      .filter((row) => row.vector !== null)
      .map((row) => ({ item: this.#item(row), distance: row.distance }));
    const own = found.findIndex(
      (it) => it.item.vector === item.vector && it.item.values.every((value, i) => value === item.values[i]),
    );
    return found.filter((_, i) => i !== own).slice(0, count);
  }
}
