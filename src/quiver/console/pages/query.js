// The Query page: runs the editor's SQL in a session of its own, and shows results, notices, errors and plans.

import { SqlError, cancel, stream } from "../api.js";
import { fill, h } from "../dom.js";
import { sqlEditor } from "../editor.js";
import * as format from "../format.js";
import { downloadCsv, resultGrid } from "../grid.js";
import { planTree } from "../plan.js";
import { badge, button, empty, failure, heading } from "../widgets.js";

/** @import { Column, Login, QueryEvent, Report } from "../api.js" */

/** Beyond these limits, the rows of a run are counted but not kept. Stopping instead would undo an UPDATE … RETURNING. */
const ROWS_MAX = 2_000_000;
const CHARACTERS_MAX = 256 * 1024 * 1024;
/** A long script shows only its last results and notices. */
const OUTPUTS_MAX = 100;
const HISTORY_MAX = 30;
const REDRAW_MS = 100;

/** @param {Login} login */
export function queryPage(login) {
  const editor = sqlEditor(JSON.stringify(["quiver.draft", login.user, login.database]), () => run(""));
  const results = h(
    "div",
    {},
    empty("Results appear here", "Press Ctrl+Enter or ⌘+Enter to run the selection, or the whole text."),
  );
  const [elapsed, transaction] = [h("span", { class: "muted elapsed" }), h("span", { role: "status" })];
  const starters = [
    button("Run", () => run(""), { class: "primary" }),
    button("Explain", () => run("EXPLAIN (FORMAT JSON) "), { title: "Show the plan without running the statement" }),
    button("Run and explain", () => run("EXPLAIN (ANALYZE, FORMAT JSON) "), {
      title: "Run the query and show its plan with rows and times",
    }),
  ];
  const stop = button("Cancel", () => cancel().catch((error) => results.prepend(failure(error))), {
    class: "danger",
    disabled: true,
  });
  const history = h("select", { "aria-label": "History" }, h("option", { hidden: true, value: "" }, "History"));
  /** The transaction status of the session: idle, in a transaction (T), or in a failed one (E). */
  let status = "I";
  history.onchange = () => {
    editor.replace(history.value);
    history.value = "";
  };

  /** @param {string} sql */
  function remember(sql) {
    [...history.options].find((option) => option.value === sql)?.remove();
    history.add(new Option(format.shorten(sql, 80), sql), 1);
    history.remove(HISTORY_MAX + 1);
  }

  /** @param {boolean} isRunning */
  function setRunning(isRunning) {
    for (const starter of starters) starter.disabled = isRunning;
    stop.disabled = !isRunning;
  }

  /** @param {string} explain The EXPLAIN clause to put before the text, or nothing. */
  async function run(explain) {
    const sql = editor.selection();
    if (!stop.disabled || !sql.trim()) return;
    remember(sql);
    setRunning(true);
    const output = new Output(sql, explain);
    fill(results, output.element);
    const started = performance.now();
    const time = () => format.milliseconds(performance.now() - started);
    const redraw = setInterval(() => {
      fill(elapsed, `Running for ${time()}`);
      output.result?.draw("so far");
    }, REDRAW_MS);
    // With a list of parameters the server refuses several statements, all but the first of which would really run.
    const parameters = explain ? [] : undefined;
    await stream(
      { connection: "editor", sql: explain + sql, parameters, in_transaction: status !== "I" },
      (row) => output.addRow(row),
      (event) => output.addEvent(event),
    ).catch((error) => output.addFailure(error));
    clearInterval(redraw);
    setRunning(false);
    fill(elapsed, `Took ${time()}`);
    if (output.status) {
      status = output.status;
      fill(
        transaction,
        status === "T" && badge("In a transaction", "warning"),
        status === "E" && badge("Failed transaction: run ROLLBACK", "bad"),
      );
    }
  }

  return [
    heading("Query", "Settings and transactions last until you close or reload this tab."),
    h(
      "div",
      { class: "card" },
      editor.element,
      h("div", { class: "toolbar actions" }, starters, stop, transaction, elapsed, history),
    ),
    results,
  ];
}

/** Everything that one run shows. */
class Output {
  element = h("div", { class: "stack" });
  /** @type {Result | null} The result whose rows are arriving. */
  result = null;
  /** The transaction status afterwards, or nothing if the request was refused. */
  status = "";
  #rows = 0;
  #characters = 0;
  #hasError = false;
  #hasAnswer = false;
  #omission = h("p", { class: "muted" });

  /** @param {string} sql @param {string} explain */
  constructor(sql, explain) {
    this.sql = sql;
    this.explain = explain;
    this.element.append(this.#omission);
  }

  /** @param {string} row */
  addRow(row) {
    if (this.explain) return this.#show(planTree(JSON.parse(row)[0]));
    this.#rows += 1;
    this.#characters += row.length;
    this.result?.add(row, this.#rows <= ROWS_MAX && this.#characters <= CHARACTERS_MAX);
  }

  /** @param {QueryEvent} event */
  addEvent({ columns, complete, notice, error, ready }) {
    this.#hasAnswer = true;
    if (ready) {
      this.status = ready;
    } else if (notice) {
      const lines = [`${notice.severity}: ${notice.message}`, notice.detail, notice.hint];
      this.#show(
        h(
          "div",
          { class: "message" },
          lines.map((line) => line && h("p", {}, line)),
        ),
      );
    } else if (error) {
      this.#showError(failure(new SqlError(error), this.#pointAt(error)));
    } else if (columns && !this.explain) {
      this.result = new Result(columns);
      this.#show(this.result.element);
    } else if (complete && !this.explain) {
      if (this.result) this.result.draw(complete.startsWith("SELECT") ? "" : `(${complete})`);
      else this.#show(h("p", { class: "message good", role: "status" }, complete));
      this.result = null;
    }
  }

  /** @param {unknown} error Why the request was refused, or why the answer is incomplete. */
  addFailure(error) {
    if (!this.#hasError) this.#showError(failure(error));
    const isLost = error instanceof SqlError && error.report.code === "08006";
    if (!this.#hasAnswer && !isLost) return;
    this.status = "I";
    this.#show(
      h(
        "p",
        { class: "message warning" },
        "The session has ended, and its settings and any open transaction are gone. The next statement starts a new session.",
      ),
    );
  }

  /** @param {HTMLElement} element */
  #showError(element) {
    if (this.result?.count) this.result.draw("before the error");
    else this.result?.element.remove();
    this.result = null;
    this.#hasError = true;
    // The error goes first, where a long result cannot push it out of view.
    this.element.prepend(element);
  }

  /** @param {HTMLElement} element */
  #show(element) {
    this.element.append(element);
    if (this.element.childElementCount <= OUTPUTS_MAX + 1) return;
    const oldest = this.#omission.nextSibling;
    (oldest === this.result?.element ? oldest.nextSibling : oldest)?.remove();
    fill(this.#omission, `Only the last ${OUTPUTS_MAX} results and notices are shown.`);
  }

  /**
   * The line in which an error lies, with the word at its position marked.
   * @param {Report} error
   */
  #pointAt({ position }) {
    const offset = Number(position) - 1 - this.explain.length;
    if (!(offset >= 0)) return null;
    // The server counts characters, and JavaScript counts UTF-16 units.
    const before = [...this.sql].slice(0, offset).join("");
    const lines = before.split("\n");
    const [, word, after] = /^(\w+|.?)(.{0,60})/u.exec(this.sql.slice(before.length)) ?? [];
    return h("code", {}, `Line ${lines.length}: `, lines.at(-1)?.slice(-60), h("mark", {}, word || " "), after);
  }
}

/** The rows of one statement. */
class Result {
  count = 0;
  /** @type {string[]} */
  #rows = [];
  #summary = h("span");
  #grid;

  /** @param {Column[]} columns */
  constructor(columns) {
    this.#grid = resultGrid(columns, this.#rows);
    const footer = h(
      "div",
      { class: "footer" },
      this.#summary,
      button("Download CSV", () => downloadCsv(columns, this.#rows)),
    );
    this.element = h("section", { class: "card", "aria-label": "Result" }, this.#grid.element, footer);
  }

  /** @param {string} row @param {boolean} isKept */
  add(row, isKept) {
    this.count += 1;
    if (isKept) this.#rows.push(row);
  }

  /** @param {string} remark */
  draw(remark) {
    requestAnimationFrame(this.#grid.draw);
    const kept = this.#rows.length;
    fill(
      this.#summary,
      `${format.plural(this.count, "row")} ${remark}`,
      kept < this.count && badge(`Only the first ${format.count(kept)} are kept`, "warning"),
    );
  }
}
