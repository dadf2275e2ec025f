// The Statements page: rate and latency, the statements that run now, and the slowest ones.

import { identifier, query } from "../api.js";
import { lineChart, roundTicks } from "../chart.js";
import { fill, h } from "../dom.js";
import * as format from "../format.js";
import { badge, button, card, empty, failure, field, heading, live, loader, showText, table } from "../widgets.js";

/** @import { Row, Value } from "../api.js" */
/** @typedef {{time: number, rate: number, errors: number, mean: number, p99: number}} Sample Times are in seconds. */

const REFRESH_MS = 2000;
const WINDOW_SECONDS = 120;
const RUNNING_MAX = 100;
const DURATION = "quiver_statement_duration_seconds";

const COUNTERS = `SELECT address, name, labels, value FROM quiver.metrics WHERE name LIKE '${DURATION}%' OR name = 'quiver_errors_total'`;

const RUNNING = `SELECT pid, usename, datname, state, query, query_start,
  extract(epoch FROM pg_catalog.now() - state_change) AS seconds, pg_catalog.pg_blocking_pids(pid) AS blockers
FROM pg_stat_activity WHERE state <> 'idle' AND pid <> pg_catalog.pg_backend_pid() ORDER BY query_start LIMIT ${RUNNING_MAX}`;

/** @param {AbortSignal} signal */
export function statementsPage(signal) {
  const record = recorder();
  const outcome = h("div", { role: "status" });

  /** @param {Row} row */
  async function stop(row) {
    const isActive = row.state === "active";
    if (!isActive && !confirm(`End session ${row.pid}? Its open transaction will be rolled back.`)) return;
    // The start time keeps a late click from hitting the session's next statement.
    const sql = `SELECT ${isActive ? "pg_cancel_backend" : "pg_terminate_backend"}(pid) AS done
FROM pg_stat_activity WHERE pid = $1 AND query_start = $2 AND state = $3`;
    try {
      const [answer] = await query(signal, sql, row.pid, row.query_start, row.state);
      const done = isActive ? `Cancelled the statement of session ${row.pid}.` : `Ended session ${row.pid}.`;
      fill(
        outcome,
        h("p", { class: "message" }, answer?.done === "t" ? done : `Session ${row.pid} had already moved on.`),
      );
    } catch (error) {
      fill(outcome, failure(error));
    }
  }

  const overview = live(signal, REFRESH_MS, async () => {
    const samples = record(await query(signal, COUNTERS));
    return [
      h(
        "div",
        { class: "pair" },
        timeChart("Rate per second", samples, format.decimal, [
          ["Statements", "rate"],
          ["Errors", "errors"],
        ]),
        timeChart("Latency", samples, format.seconds, [
          ["Mean", "mean"],
          ["99th percentile", "p99"],
        ]),
      ),
      card("Running now", runningTable(await query(signal, RUNNING), stop)),
    ];
  });
  return [
    heading("Statements", "On all nodes. The charts include the console's own statements."),
    overview,
    outcome,
    slowest(signal),
  ];
}

/** Returns a function that takes the current counters, and returns the samples of the charts. */
function recorder() {
  /** @type {Sample[]} */
  let samples = [];
  /** @type {Map<string, number>} */
  let before = new Map();
  let timeBefore = 0;
  /** @param {Row} row */
  const key = (row) => `${row.address} ${row.name} ${row.labels}`;
  return (/** @type {Row[]} */ rows) => {
    const time = performance.now() / 1000;
    /** @type {Record<string, number>} */
    const growth = {};
    /** @type {Map<number, number>} */
    const buckets = new Map();
    for (const row of rows) {
      // A node that has just appeared or restarted adds nothing to this interval.
      const added = Math.max(0, Number(row.value) - (before.get(key(row)) ?? Infinity));
      const name = String(row.name);
      growth[name] = (growth[name] ?? 0) + added;
      const bound = Number(JSON.parse(String(row.labels)).le);
      if (bound) buckets.set(bound, (buckets.get(bound) ?? 0) + added);
    }
    const count = growth[`${DURATION}_count`];
    if (before.size) {
      const [rate, errors] = [count, growth.quiver_errors_total].map((added) => added / (time - timeBefore));
      samples.push({
        time,
        rate,
        errors,
        mean: count ? growth[`${DURATION}_sum`] / count : NaN,
        p99: valueAtRank(buckets, 0.99 * count),
      });
    }
    before = new Map(rows.map((row) => [key(row), Number(row.value)]));
    timeBefore = time;
    samples = samples.filter((sample) => sample.time >= time - WINDOW_SECONDS);
    return samples;
  };
}

/**
 * Interpolates within a cumulative histogram, as Prometheus does. An empty histogram gives NaN.
 * @param {Map<number, number>} buckets
 * @param {number} rank
 */
function valueAtRank(buckets, rank) {
  let [low, below] = [0, 0];
  for (const [bound, count] of [...buckets].sort(([a], [b]) => a - b)) {
    if (count >= rank) return low + ((bound - low) * (rank - below)) / (count - below);
    [low, below] = [bound, count];
  }
  return low;
}

/**
 * @param {string} title
 * @param {Sample[]} samples
 * @param {(value: format.Figure) => string} formatValue
 * @param {[name: string, figure: keyof Sample][]} lines
 */
function timeChart(title, samples, formatValue, lines) {
  const last = samples.at(-1);
  const series = lines.map(([name, figure]) => ({
    name: `${name}: ${formatValue(last?.[figure])}`,
    points: samples.map((sample) => ({ x: sample.time - (last?.time ?? 0), y: sample[figure] })),
  }));
  const highest = Math.max(0, ...series.flatMap(({ points }) => points.map(({ y }) => y || 0)));
  // The axis grows with the history, so that the first samples are not squeezed into a corner.
  const span = Math.max(30, Math.ceil(-(series[0].points[0]?.x ?? 0) / 30) * 30);
  return card(
    title,
    lineChart(
      title,
      { ticks: [-3, -2, -1, 0].map((third) => (third * span) / 3), format: (x) => (x ? `${-x} s ago` : "now") },
      { ticks: roundTicks(0, highest), format: formatValue },
      series,
    ),
  );
}

/** @param {Value} sql */
function statement(sql) {
  const text = sql ?? "";
  return button(format.shorten(text, 300), () => showText("Statement", text), {
    class: "statement",
    value: text,
    title: "Show the whole statement",
  });
}

/** @param {Row} row */
function waitsFor(row) {
  if (row.state !== "active") return badge(row.state, "warning");
  const blockers = row.blockers?.slice(1, -1);
  if (!blockers) return badge("running", "good");
  return [badge("waiting for a lock", "warning"), h("small", {}, `blocked by session ${blockers}`)];
}

/** @param {Row[]} rows @param {(row: Row) => void} stop */
function runningTable(rows, stop) {
  if (!rows.length)
    return empty(
      "No statement is running",
      "Only superusers and members of pg_read_all_stats see the statements of other roles.",
    );
  return [
    table(rows, [
      [
        "Statement",
        (row) => [statement(row.query), h("small", {}, `Session ${row.pid} · ${row.usename} @ ${row.datname}`)],
        "wide",
      ],
      ["State", waitsFor],
      ["Time", (row) => format.seconds(row.seconds), "number"],
      [
        "Action",
        (row) =>
          button(row.state === "active" ? "Cancel" : "End session", () => stop(row), {
            class: "danger",
            value: `${row.pid} ${row.query_start} ${row.state}`,
          }),
        "number",
      ],
    ]),
    rows.length === RUNNING_MAX && h("p", { class: "footer" }, `These are the ${RUNNING_MAX} oldest.`),
  ];
}

/** @param {AbortSignal} signal */
function slowest(signal) {
  const list = loader(signal);
  const refresh = () => list.load(render);
  const order = h(
    "select",
    { onchange: refresh },
    new Option("Mean time", "mean_exec_time"),
    new Option("Longest time", "max_exec_time"),
    new Option("Total time", "total_exec_time"),
  );

  /** @returns {Promise<HTMLElement>} */
  async function render() {
    const [extension] = await query(
      signal,
      "SELECT nspname FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace WHERE extname = 'pg_stat_statements'",
    );
    if (!extension) {
      const create = () => query(signal, "CREATE EXTENSION IF NOT EXISTS pg_stat_statements").then(render);
      return empty(
        "This list needs the extension pg_stat_statements",
        button("Create the extension", () => list.load(create)),
      );
    }
    const rows = await query(
      signal,
      `SELECT query, calls, mean_exec_time, max_exec_time, total_exec_time
FROM ${identifier(extension.nspname, "pg_stat_statements")} WHERE queryid IS NOT NULL ORDER BY ${order.value} DESC LIMIT 20`,
    );
    if (!rows.length) return empty("No statements have been recorded yet");
    return table(rows, [
      ["Statement", (row) => statement(row.query), "wide"],
      ["Calls", (row) => format.count(row.calls), "number"],
      ["Mean", (row) => format.milliseconds(row.mean_exec_time), "number"],
      ["Longest", (row) => format.milliseconds(row.max_exec_time), "number"],
      ["Total", (row) => format.milliseconds(row.total_exec_time), "number"],
    ]);
  }

  void refresh();
  return card(
    "Slowest statements",
    h("div", { class: "toolbar" }, field("Sort by", order), button("Refresh", refresh)),
    list.element,
  );
}
