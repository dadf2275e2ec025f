// Shows how far subscriptions and the embedding of background columns are behind, and why.

import { SqlError, query } from "./api.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { badge, card, table } from "./widgets.js";

/** @import { Row } from "./api.js" */

const FAILURES_MAX = 20;

const SUBSCRIPTIONS = "SELECT * FROM quiver.subscriptions ORDER BY name";

const EMBEDDINGS = `SELECT * FROM quiver.embeddings WHERE pending > 0 OR failed > 0 OR error IS NOT NULL
ORDER BY schema_name, table_name, column_name`;

const FAILURES = `SELECT * FROM quiver.embedding_failures ORDER BY schema_name, table_name, column_name, key LIMIT ${FAILURES_MAX}`;

/** @type {Record<string, "good" | "warning" | "bad" | undefined>} */
const TONES = { streaming: "good", starting: "warning", copying: "warning", failing: "bad" };

/**
 * The cards that have something to show.
 * @param {AbortSignal} signal
 */
export async function backlogCards(signal) {
  const subscriptions = await read(signal, SUBSCRIPTIONS);
  const embeddings = await read(signal, EMBEDDINGS);
  const failures = embeddings.some((it) => Number(it.failed)) ? await read(signal, FAILURES) : [];
  return [
    subscriptions.length > 0 && card("Subscriptions", subscriptionsTable(subscriptions)),
    embeddings.length > 0 && card("Embeddings", embeddingsTable(embeddings)),
    failures.length > 0 &&
      card(
        "Rows that could not be embedded",
        failuresTable(failures),
        failures.length === FAILURES_MAX &&
          h("p", { class: "footer" }, `These are the first ${FAILURES_MAX} in quiver.embedding_failures.`),
      ),
  ];
}

/**
 * During a rolling upgrade, the leader may not have these views yet.
 * @param {AbortSignal} signal
 * @param {string} sql
 */
function read(signal, sql) {
  return query(signal, sql).catch((error) => {
    if (error instanceof SqlError && error.report.code === "42P01") return [];
    throw error;
  });
}

/** @param {Row[]} subscriptions */
function subscriptionsTable(subscriptions) {
  /** @param {Row} it */
  const error = (it) => it.error ?? (it.state === "failing" ? "Only superusers see the error." : format.NONE);
  return table(subscriptions, [
    ["Subscription", (it) => it.name],
    ["State", (it) => badge(it.state, TONES[String(it.state)])],
    ["Copied tables", (it) => `${format.count(it.copied_tables)} of ${format.count(it.tables)}`, "number"],
    ["Lag", (it) => format.seconds(it.lag_seconds), "number"],
    ["Error", (it) => [error(it), it.hint && h("small", {}, it.hint)], "wide"],
  ]);
}

/** @param {Row} it */
function columnName(it) {
  return `${it.schema_name}.${it.table_name} · ${it.column_name}`;
}

/** @param {Row[]} embeddings */
function embeddingsTable(embeddings) {
  return table(embeddings, [
    ["Column", columnName],
    ["Model", (it) => it.model],
    ["Pending rows", (it) => format.count(it.pending), "number"],
    ["Failed rows", (it) => (Number(it.failed) ? badge(format.count(it.failed), "bad") : "0"), "number"],
    ["Error", (it) => it.error ?? format.NONE, "wide"],
  ]);
}

/** @param {Row[]} failures */
function failuresTable(failures) {
  return table(failures, [
    ["Column", columnName],
    ["Key", (it) => format.shorten(it.key ?? format.NONE, 60)],
    ["Error", (it) => it.error, "wide"],
  ]);
}
