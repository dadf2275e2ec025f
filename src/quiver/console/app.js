// Starts the console: shows the login form, or the navigation and the page that the address names.

import { claimLogin, currentLogin, disconnect, forgetInheritedLogin, logOut, query } from "./api.js";
import { fill, h } from "./dom.js";
import { clusterPage } from "./pages/cluster.js";
import { explorePage } from "./pages/explore.js";
import { loginPage } from "./pages/login.js";
import { queryPage } from "./pages/query.js";
import { rowsPage } from "./pages/rows.js";
import { searchPage } from "./pages/search.js";
import { statementsPage } from "./pages/statements.js";
import { tablePage } from "./pages/table.js";
import { tablesPage } from "./pages/tables.js";
import { settingsButton } from "./settings.js";
import { button, empty, loading } from "./widgets.js";

/** @typedef {(signal: AbortSignal, path: string[]) => import("./dom.js").Child[]} Page */

const THEME_KEY = "quiver.theme";

/** Aborted when the visitor leaves the current page. */
let visit = new AbortController();

/** @param {unknown} [reason] Why the previous login has ended. */
function start(reason) {
  visit.abort();
  window.onhashchange = null;
  const login = currentLogin();
  if (login) return showConsole(login);
  document.title = "Log in · Quiver";
  fill(document.body, loginPage(start, reason));
  document.querySelector("input")?.focus();
}

/** @param {import("./api.js").Login} login */
function showConsole(login) {
  claimLogin();
  // The editor outlives a visit to another page, so that its statement can be watched there.
  const editor = queryPage(login);
  /** @type {[string, Page][]} */
  const pages = [
    ["Cluster", clusterPage],
    [
      "Tables",
      (signal, [oid, part]) => (oid ? (part === "rows" ? rowsPage : tablePage)(signal, oid) : tablesPage(signal)),
    ],
    ["Statements", statementsPage],
    ["Query", () => editor],
    ["Search", searchPage],
    ["Explore", explorePage],
  ];
  const links = pages.map(([title]) => h("a", { href: `#/${title.toLowerCase()}` }, title));
  const main = h("main", { class: "stack", tabindex: -1 }, loading());
  const identity = `${login.user} @ ${login.database}`;
  const account = h("span", { class: "identity", title: identity }, identity);
  // Over loopback, a mistyped role logs in as a superuser. The page itself reports a failed connection.
  query(new AbortController().signal, "SHOW is_superuser").then(
    ([row]) => row.is_superuser === "on" && account.append(" (superuser)"),
    () => {},
  );
  fill(
    document.body,
    h(
      "header",
      { class: "top" },
      h("span", { class: "brand" }, h("img", { src: "console/icon.svg", alt: "" }), "Quiver"),
      h("nav", { "aria-label": "Pages" }, links),
      account,
      settingsButton(route),
      button("", switchTheme, {
        class: "theme",
        "aria-label": "Switch between light and dark",
        title: "Switch between light and dark",
      }),
      button("Log out", () => {
        logOut();
        start();
      }),
    ),
    main,
  );

  function route() {
    visit.abort();
    visit = new AbortController();
    const [, name, ...path] = location.hash.split("/");
    if (!name) return void openFirstPage(visit.signal);
    const [title, page] = pages.find(([title]) => title.toLowerCase() === name) ?? ["Not found"];
    document.title = `${title} · Quiver`;
    for (const link of links) link.ariaCurrent = link.text === title ? "page" : null;
    fill(main, page ? page(visit.signal, path) : empty("There is no such page", "Choose one at the top."));
    main.focus({ preventScroll: true });
    scrollTo(0, 0);
  }
  window.onhashchange = route;
  route();
}

/**
 * Opens the map of the table of `quiver demo` if it exists, and otherwise the cluster.
 * @param {AbortSignal} signal
 */
async function openFirstPage(signal) {
  const sql =
    "SELECT oid FROM pg_class WHERE relname = 'wordnet' AND relkind = 'r' AND pg_catalog.has_table_privilege(oid, 'SELECT')";
  const [demo] = await query(signal, sql).catch(() => []);
  if (!signal.aborted) location.replace(demo ? `#/explore/${demo.oid}` : "#/cluster");
}

function switchTheme() {
  const prefersDark = matchMedia("(prefers-color-scheme: dark)").matches;
  const { style } = document.documentElement;
  const wantsDark = style.colorScheme ? style.colorScheme === "light" : !prefersDark;
  // A choice that agrees with the system follows the system from then on.
  style.colorScheme = wantsDark === prefersDark ? "" : wantsDark ? "dark" : "light";
  localStorage.setItem(THEME_KEY, style.colorScheme);
}

document.documentElement.style.colorScheme = localStorage.getItem(THEME_KEY) ?? "";
addEventListener("loginended", (event) => start(/** @type {CustomEvent} */ (event).detail));
addEventListener("pagehide", disconnect);
// A page that the browser restores from its cache would show a transaction that has been rolled back.
addEventListener("pageshow", (event) => event.persisted && start());
forgetInheritedLogin();
start();
