// The Search page: finds the rows for a text, by meaning in a vector column or by words in a column with a BM25 index.

import { identifier, query } from "../api.js";
import { fill, h } from "../dom.js";
import * as format from "../format.js";
import { SOURCES_MAX, VectorColumn, isVectorType, readColumns } from "../vectors.js";
import { empty, field, heading, loader } from "../widgets.js";
import { condition, filterInput, noRows, selectList, valueGrid } from "./rows.js";

/** @import { Row } from "../api.js" */
/**
 * @typedef {object} Ranking
 * @property {string} name The heading of the figure by which the rows are sorted.
 * @property {string} key The sort key, in which $1 is the text.
 * @property {HTMLSelectElement} [model] Its value is $2.
 */

const RESULT_ROWS = 20;
const FLOAT8_OID = "701";

const SOURCES = `SELECT c.oid, n.nspname, c.relname, a.attnum, a.attname, a.atttypmod, t.typname,
  CASE WHEN a.attgenerated <> '' THEN pg_catalog.pg_get_expr(d.adbin, d.adrelid) END AS generation
FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum
LEFT JOIN (
  SELECT DISTINCT i.indrelid, i.indkey[0] AS attnum FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid JOIN pg_am am ON am.oid = x.relam
  WHERE am.amname = 'bm25' AND i.indpred IS NULL
) words ON words.indrelid = c.oid AND words.attnum = a.attnum
WHERE (t.typname IN ('vector', 'halfvec') OR words.attnum IS NOT NULL) AND NOT a.attisdropped
  AND c.relkind IN ('r', 'p', 'm') AND c.relpersistence <> 't' AND (NOT c.relispartition OR c.oid = $1)
  AND pg_catalog.has_schema_privilege(n.oid, 'USAGE') AND pg_catalog.has_column_privilege(c.oid, a.attnum, 'SELECT')
ORDER BY c.oid <> $1, n.nspname, c.relname, a.attnum LIMIT ${SOURCES_MAX}`;

/**
 * The columns that the role may search, beginning with those of one table.
 * @param {AbortSignal} signal
 */
export function readSearchable(signal, firstOid = "0") {
  return query(signal, SOURCES, firstOid);
}

/** @param {AbortSignal} signal @param {string[]} path The oid of a table and the number of a column, both optional. */
export function searchPage(signal, [oid, attnum]) {
  const body = loader(signal, "stack");
  void body.load(async () => {
    const sources = await readSearchable(signal, oid || undefined);
    const named = sources.filter((it) => (!oid || it.oid === oid) && (!attnum || it.attnum === attnum));
    const source = named.find(modelOf) ?? named.find((it) => !isVectorType(it.typname)) ?? named[0];
    if (source) return searcher(signal, sources, source);
    return h(
      "div",
      { class: "card" },
      empty(
        "There is no column that your role may search here",
        "A search needs a vector column, or a text column with a BM25 index.",
      ),
    );
  });
  return [heading("Search", "Find rows by the meaning of a text, or by its words."), body.element];
}

/**
 * The model that fills a column. `quiver.embeddings` would name it only for background columns, and only to their owner.
 * @param {Row} source
 */
function modelOf({ generation }) {
  return /^\(*embed(?:_async)?\('((?:[^']|'')*)'/i.exec(generation ?? "")?.[1].replaceAll("''", "'");
}

/**
 * How a column is searched, or null if that needs a model and there is none.
 * @param {AbortSignal} signal
 * @param {Row} source
 * @returns {Promise<Ranking | null>}
 */
async function readRanking(signal, source) {
  if (!isVectorType(source.typname)) return { name: "BM25 score", key: `t.${identifier(source.attname)} <@> $1` };
  const models = await query(signal, "SELECT name FROM quiver.models ORDER BY name");
  if (!models.length) return null;
  const column = await VectorColumn.open(signal, source);
  const { name, operator } = column.indexed[0] ?? column.distances[0];
  return {
    name: `${name} distance`,
    key: `${column.vector} ${operator} pg_catalog.embed_query($2, $1)::${source.typname}`,
    model: h(
      "select",
      {},
      models.map(({ name }) => h("option", { value: name, selected: name === modelOf(source) }, name)),
    ),
  };
}

/**
 * The form, and below it the results. The text and the filter stay when another column is chosen.
 * @param {AbortSignal} pageSignal
 * @param {Row[]} sources
 * @param {Row} first
 */
function searcher(pageSignal, sources, first) {
  const picker = h(
    "select",
    { onchange: choose },
    sources.map((it) =>
      h(
        "option",
        { selected: it === first },
        `${it.nspname}.${it.relname} · ${it.attname} (${isVectorType(it.typname) ? "meaning" : "words"})`,
      ),
    ),
    sources.length === SOURCES_MAX && h("option", { disabled: true }, "Open other tables from the Tables page"),
  );
  const text = h("input", { class: "long", type: "search", required: true });
  const filter = filterInput();
  const modelField = h("div", { class: "contents" });
  const submit = h("button", { class: "primary" }, "Search");
  const fields = [field("Column", picker), modelField, field("Text", text), field("Filter (optional)", filter)];
  const form = h("form", { class: "toolbar" }, fields, submit);
  const results = loader(pageSignal);

  function choose() {
    const source = sources[picker.selectedIndex];
    history.replaceState(null, "", `#/search/${source.oid}/${source.attnum}`);
    submit.disabled = true;
    fill(modelField);
    void results.load(async (signal) => {
      const columns = (await readColumns(signal, source.oid)).filter(
        (it) => it.is_readable === "t" && !isVectorType(String(it.typname).replace(/^_/, "")),
      );
      const ranking = await readRanking(signal, source);
      if (!ranking) {
        const advice = [h("code", {}, "CREATE MODEL"), " names the model that turns your text into a vector."];
        return empty("This database has no model", ...advice);
      }
      fill(modelField, ranking.model && field("Model", ranking.model));
      form.onsubmit = (event) => {
        event.preventDefault();
        const [words, where] = [text.value, condition(filter)];
        void results.load((signal) => search(signal, source, columns, ranking, words, where), "Searching…");
      };
      submit.disabled = false;
      return empty("Results appear here", "The filter is an SQL condition on the table's columns.");
    });
  }

  choose();
  return [form, h("section", { class: "card", "aria-label": "Results" }, results.element)];
}

/**
 * @param {AbortSignal} signal
 * @param {Row} source
 * @param {Row[]} columns
 * @param {Ranking} ranking
 * @param {string} text
 * @param {string} where
 */
async function search(signal, source, columns, { name, key, model }, text, where) {
  const figure = { attname: name, atttypid: FLOAT8_OID };
  // The first column is the figure, so the values start at c1.
  const list = [`${key} AS c0`, ...selectList([figure, ...columns]).slice(1)];
  // Rows without any of the words have the score 0.
  const matches = model ? "" : `AND ${key} < 0`;
  const from = `${identifier(source.nspname, source.relname)} t`;
  const sql = `SELECT ${list} FROM ${from} WHERE ${where} ${matches} ORDER BY ${key} LIMIT ${RESULT_ROWS}`;
  const started = performance.now();
  const found = await query(signal, sql, text, ...(model ? [model.value] : []));
  const time = format.milliseconds(performance.now() - started);
  const rows = found
    .filter((row) => row.c0 !== null)
    .map((row) => ({ ...row, c0: (model ? Number(row.c0) : -Number(row.c0)).toFixed(3) }));
  if (!rows.length) return noRows();
  const amount = rows.length === RESULT_ROWS ? `The best ${RESULT_ROWS} rows` : format.plural(rows.length, "row");
  return [valueGrid([figure, ...columns], rows), h("p", { class: "footer" }, `${amount} in ${time}`)];
}
