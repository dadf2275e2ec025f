// The parts from which the pages are built, with their loading, empty and error states.

import { SqlError } from "./api.js";
import { fill, h, update } from "./dom.js";
import * as format from "./format.js";

/** @import { Child } from "./dom.js" */
/** @import { Figure } from "./format.js" */
/**
 * @template T
 * @typedef {[heading: Child, cell: (row: T) => Child | Child[], style?: "number" | "wide"]} TableColumn
 */

const PAGE_ROWS = 50;
/** Live figures are marked as old when their refresh takes this long. */
const OVERDUE_MS = 10_000;

export const SETTINGS_ADVICE = "If a policy reads a setting, enter its value under Settings at the top.";

/** @param {Child} title @param {Child} subtitle @param {Child[]} actions */
export function heading(title, subtitle, ...actions) {
  return h(
    "div",
    { class: "heading" },
    h("div", {}, h("h1", {}, title), h("p", {}, subtitle)),
    h("div", { class: "toolbar" }, actions),
  );
}

/** @param {string} title @param {(Child | Child[])[]} body */
export function card(title, ...body) {
  return h("section", { class: "card", "aria-label": title }, h("h2", {}, title), ...body);
}

/** @param {[label: string, value: Child, note?: Child][]} figures */
export function tiles(...figures) {
  return h(
    "dl",
    { class: "tiles" },
    figures.map(([label, value, note]) => h("div", {}, h("dt", {}, label), h("dd", {}, value, h("small", {}, note)))),
  );
}

/** @param {Child} text @param {"good" | "warning" | "bad" | "neutral"} tone */
export function badge(text, tone = "neutral") {
  return h("span", { class: `badge ${tone}` }, text);
}

/** @param {string} text @param {() => unknown} onclick @param {import("./dom.js").Attributes} attributes */
export function button(text, onclick, attributes = {}) {
  return h("button", { type: "button", onclick, ...attributes }, text);
}

/** @param {string} label @param {HTMLElement} control */
export function field(label, control) {
  return h("label", { class: "field" }, h("span", {}, label), control);
}

/**
 * A bar that shows a part of a whole.
 * @param {Figure} part
 * @param {Figure} whole
 * @param {string} [text] The default is the percentage.
 */
export function meter(part, whole, text) {
  if (!Number(whole)) return format.NONE;
  const share = Math.min(1, Number(part) / Number(whole));
  return h("span", { class: "meter" }, h("i", { style: `--share: ${share * 100}%` }), text ?? format.percent(share));
}

/** @param {string} title @param {Child[]} advice */
export function empty(title, ...advice) {
  return h("div", { class: "empty" }, h("strong", {}, title), h("p", {}, advice));
}

export function loading(text = "Loading…") {
  return h("div", { class: "empty loading", role: "status" }, text);
}

/** @param {unknown} error @param {Child[]} more */
export function failure(error, ...more) {
  const report = error instanceof SqlError ? error.report : { message: String(error) };
  return h(
    "div",
    { class: "message bad", role: "alert" },
    h("strong", {}, report.message),
    report.code && h("code", {}, report.code),
    [report.detail, report.hint, report.context, ...more].map((text) => text && h("p", {}, text)),
  );
}

/**
 * @template T
 * @param {T[]} rows
 * @param {TableColumn<T>[]} columns
 */
export function table(rows, columns) {
  const head = h(
    "tr",
    {},
    columns.map(([name, , style]) => h("th", { class: style, scope: "col" }, name)),
  );
  const body = rows.map((row) =>
    h(
      "tr",
      {},
      columns.map(([, cell, style]) => h("td", { class: style }, cell(row))),
    ),
  );
  return h("div", { class: "scrolls", tabindex: 0 }, h("table", {}, h("thead", {}, head), h("tbody", {}, body)));
}

/**
 * A table that shows a page of its rows at a time.
 * @template T
 * @param {T[]} rows
 * @param {TableColumn<T>[]} columns
 */
export function pagedTable(rows, columns) {
  const [body, range] = [h("div"), h("span")];
  const previous = button("Previous", () => move(-PAGE_ROWS));
  const next = button("Next", () => move(PAGE_ROWS));
  let start = 0;
  /** @param {number} step */
  function move(step) {
    start += step;
    const end = Math.min(rows.length, start + PAGE_ROWS);
    fill(body, table(rows.slice(start, end), columns));
    fill(range, `${format.count(start + 1)}–${format.count(end)} of ${format.count(rows.length)}`);
    previous.disabled = start === 0;
    next.disabled = end === rows.length;
  }
  move(0);
  return h("div", {}, body, rows.length > PAGE_ROWS && h("div", { class: "footer" }, range, previous, next));
}

/** @param {string} title @param {Child[]} body */
export function showDialog(title, ...body) {
  const dialog = h("dialog", { "aria-label": title }, h("h2", {}, title), body);
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * Opens a dialog with the whole of a long text.
 * @param {string} title
 * @param {string} text
 */
export function showText(title, text) {
  const dialog = showDialog(
    title,
    h("pre", { tabindex: 0 }, text),
    button("Close", () => dialog.close(), { autofocus: true }),
  );
}

/** @param {unknown} error */
function isUnknownSetting(error) {
  return error instanceof SqlError && error.message.startsWith("unrecognized configuration parameter");
}

/**
 * An element whose contents are loaded on request. A new request abandons the previous one.
 * @param {AbortSignal} pageSignal
 */
export function loader(pageSignal, className = "") {
  const element = h("div", { class: className });
  let request = new AbortController();
  /** @param {(signal: AbortSignal) => Promise<Child | Child[]>} render @param {string} [waiting] */
  async function load(render, waiting) {
    request.abort();
    request = new AbortController();
    const signal = AbortSignal.any([pageSignal, request.signal]);
    fill(element, loading(waiting));
    const contents = await render(signal).catch((error) =>
      failure(
        error,
        isUnknownSetting(error) && SETTINGS_ADVICE,
        button("Try again", () => load(render, waiting)),
      ),
    );
    if (!signal.aborted) fill(element, contents);
  }
  return { element, load };
}

/**
 * An element that refreshes itself while its tab is visible. If that fails, it keeps the last contents and says how old they are.
 * @param {AbortSignal} signal
 * @param {number} intervalMs
 * @param {() => Promise<Child | Child[]>} render
 */
export function live(signal, intervalMs, render) {
  const [problem, contents] = [h("div"), h("div", { class: "stack" }, loading())];
  let refreshedAt = "";
  /** @param {unknown} error */
  function report(error) {
    update(
      problem,
      failure(error, `${refreshedAt && `These figures are from ${refreshedAt}. `}The console keeps trying.`),
    );
    contents.classList.add("stale");
  }
  async function refresh() {
    if (signal.aborted) return;
    if (!document.hidden) {
      const overdue = setTimeout(report, OVERDUE_MS, new SqlError({ message: "The server is slow to answer." }));
      try {
        update(contents, await render());
        refreshedAt = new Date().toLocaleTimeString();
        contents.classList.remove("stale");
        fill(problem);
      } catch (error) {
        report(error);
      }
      clearTimeout(overdue);
    }
    setTimeout(refresh, intervalMs);
  }
  void refresh();
  return h("div", { class: "stack" }, problem, contents);
}
