// Talks to the server: logs in and out, and runs SQL as the role that has logged in.

import { yieldToBrowser } from "./dom.js";

/** @typedef {string | null} Value */
/** @typedef {Record<string, Value>} Row */
/** @typedef {{name: string, type: number}} Column */
/** @typedef {{message: string, severity?: string, code?: string, detail?: string, hint?: string, position?: string, context?: string}} Report */
/** @typedef {{columns?: Column[], complete?: string, notice?: Report, error?: Report, ready?: string}} QueryEvent */
/** @typedef {{token: string, user: string, database: string}} Login */
/** @typedef {[name: string, value: string]} Setting */

const LOGIN_KEY = "quiver.login";
/** Present while a page uses the login. */
const IN_USE_KEY = "quiver.inUse";
const SETTINGS_KEY = "quiver.settings";
/** Aborting a query closes its connection, so a page that was left gives its query this long to finish. */
const ABORT_GRACE_MS = 500;
const NO_SETTINGS = "[]";

/** @type {string | null} The settings that the pages' session has, as JSON, or null if they are unknown. */
let applied = NO_SETTINGS;

/** An error of the database or of the connection to it. */
export class SqlError extends Error {
  /** @param {Report} report */
  constructor(report) {
    super(report.message);
    this.report = report;
  }
}

function unreachable() {
  return new SqlError({
    message: `The node at ${location.host} does not answer.`,
    hint: "Check that it is running. In a cluster, every replica serves this console.",
  });
}

/** @returns {Login | null} */
export function currentLogin() {
  return JSON.parse(sessionStorage.getItem(LOGIN_KEY) ?? "null");
}

/**
 * The settings of the pages' session. They outlast a login that has expired, but only for the same role and database.
 * @returns {Setting[]}
 */
export function currentSettings() {
  return JSON.parse(sessionStorage.getItem(settingsKey()) ?? NO_SETTINGS);
}

function settingsKey() {
  const login = currentLogin();
  return JSON.stringify([SETTINGS_KEY, login?.user, login?.database]);
}

/** @param {string} action @param {object} body @param {RequestInit} options */
async function post(action, body = {}, options = {}) {
  const login = currentLogin();
  const response = await fetch(`console/api/${action}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...(login && { authorization: `Bearer ${login.token}` }) },
    body: JSON.stringify(body),
    ...options,
  }).catch(() => Promise.reject(unreachable()));
  if (response.ok) return response;
  const isJson = response.headers.get("content-type") === "application/json";
  const error = new SqlError(isJson ? (await response.json()).error : { message: await response.text() });
  if (response.status === 401 && login && login.token === currentLogin()?.token) {
    sessionStorage.removeItem(LOGIN_KEY);
    dispatchEvent(new CustomEvent("loginended", { detail: error }));
  }
  throw error;
}

/** @param {string} user @param {string} password @param {string} database */
export async function logIn(user, password, database) {
  const { token } = await (await post("login", { user, password, database })).json();
  sessionStorage.setItem(LOGIN_KEY, JSON.stringify({ token, user, database }));
  applied = NO_SETTINGS;
}

/** Forgets the login, the settings and the editor's text, even if the server cannot be reached. */
export function logOut() {
  void Promise.allSettled([post("logout", {}, { keepalive: true })]);
  sessionStorage.clear();
}

/** Marks the login as this page's until `disconnect`. */
export function claimLogin() {
  sessionStorage.setItem(IN_USE_KEY, "true");
}

/** A duplicated tab inherits the login. It would share the original's sessions, with their settings and transactions. */
export function forgetInheritedLogin() {
  if (sessionStorage.getItem(IN_USE_KEY)) sessionStorage.removeItem(LOGIN_KEY);
}

/** Closes the database connections of a page that is going away. The login stays valid. */
export function disconnect() {
  sessionStorage.removeItem(IN_USE_KEY);
  if (currentLogin()) void Promise.allSettled([post("disconnect", {}, { keepalive: true })]);
}

/** Cancels the editor's statement. */
export function cancel() {
  return post("cancel");
}

/**
 * Runs SQL and reports the answer as it arrives. A row is passed on as JSON text, which takes less memory than its values.
 * Rejects if the connection ends; an ordinary SQL error is an event.
 * @param {{connection: "pages" | "editor", sql: string, parameters?: Value[], in_transaction?: boolean}} request
 * @param {(row: string) => void} onRow
 * @param {(event: QueryEvent) => void} onEvent
 * @param {AbortSignal} [signal]
 */
export async function stream(request, onRow, onEvent, signal) {
  const { body } = await post("query", request, { signal });
  if (!body) throw unreachable();
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  /** @type {QueryEvent} */
  let last = {};
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read().catch(() => Promise.reject(unreachable()));
    if (done) break;
    const lines = value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) {
      if (line[0] === "[") onRow(line);
      else onEvent((last = JSON.parse(line)));
    }
    await yieldToBrowser();
  }
  if (!last.ready) throw last.error ? new SqlError(last.error) : unreachable();
}

/**
 * The pages share a connection, so their queries take turns.
 * @type {Promise<unknown>}
 */
let previousQuery = Promise.resolve();

/**
 * Returns the rows of a statement that is safe to repeat. It is repeated once if a change of leader has ended the session.
 * @param {AbortSignal} signal
 * @param {string} sql
 * @param {Value[]} parameters
 */
export function query(signal, sql, ...parameters) {
  return enqueue(async () => {
    const settings = currentSettings();
    if (applied !== JSON.stringify(settings)) await configure(signal, settings);
    return collect(signal, sql, parameters, settings.length > 0);
  });
}

/**
 * Replaces the settings of the pages. If the server refuses one, the previous settings stay.
 * @param {Setting[]} settings
 */
export function changeSettings(settings) {
  const key = settingsKey();
  return enqueue(async () => {
    await configure(new AbortController().signal, settings);
    sessionStorage.setItem(key, JSON.stringify(settings));
  });
}

/**
 * Runs a task after the earlier ones, and once more if its session has ended.
 * @template T
 * @param {() => Promise<T>} attempt
 */
function enqueue(attempt) {
  const result = previousQuery.then(attempt).catch((error) => {
    if (!(error instanceof SqlError && /^(08|57P0)/.test(error.report.code ?? ""))) throw error;
    if (applied !== NO_SETTINGS) applied = null;
    return attempt();
  });
  previousQuery = Promise.allSettled([result]);
  return result;
}

/** @param {AbortSignal} signal @param {Setting[]} settings */
async function configure(signal, settings) {
  applied = null;
  await collect(signal, "DISCARD ALL", [], false);
  for (const setting of settings) await collect(signal, "SELECT pg_catalog.set_config($1, $2, false)", setting, true);
  applied = JSON.stringify(settings);
}

/**
 * @param {AbortSignal} signal
 * @param {string} sql
 * @param {Value[]} parameters
 * @param {boolean} needsSession Whether to fail with 08006, as in a transaction, rather than run in a new session without the settings.
 * @returns {Promise<Row[]>}
 */
async function collect(signal, sql, parameters, needsSession) {
  signal.throwIfAborted();
  const request = new AbortController();
  const abortSoon = () => setTimeout(() => request.abort(), ABORT_GRACE_MS);
  signal.addEventListener("abort", abortSoon);
  /** @type {QueryEvent} */
  const answer = {};
  /** @type {Value[][]} */
  const rows = [];
  await stream(
    { connection: "pages", sql, parameters, in_transaction: needsSession },
    (row) => rows.push(JSON.parse(row)),
    (event) => Object.assign(answer, event),
    request.signal,
  ).finally(() => signal.removeEventListener("abort", abortSoon));
  signal.throwIfAborted();
  if (answer.error) throw new SqlError(answer.error);
  return rows.map((row) => Object.fromEntries((answer.columns ?? []).map(({ name }, i) => [name, row[i]])));
}

/**
 * Quotes a name, which may have several parts, for use in SQL.
 * @param {Value[]} parts
 */
export function identifier(...parts) {
  return parts.map((part) => `"${String(part).replaceAll('"', '""')}"`).join(".");
}
