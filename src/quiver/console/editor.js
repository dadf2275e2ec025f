// The SQL editor: a text area over a coloured copy of its text, so that editing, undo and screen readers work as usual.

import { fill, h } from "./dom.js";

const KEYWORDS =
  `all alter analyze and as asc begin between by case collection commit conflict copy create cross default delete desc
distinct do drop else end except exists explain extension false from full function grant group having ilike in index inner insert
intersect into is join key lateral left like limit merge not null offset on or order over partition primary returning revoke right
rollback select set show table then true truncate union unique update using vacuum values view when where with`.split(
    /\s/,
  );

const TOKEN = new RegExp(
  [
    String.raw`(?<comment>--.*|/\*[^]*?(?:\*/|$))`,
    `(?<string>'[^']*'?)`,
    `(?<name>"[^"]*"?)`,
    String.raw`(?<numeral>\b\d+(?:\.\d+)?\b)`,
    String.raw`(?<keyword>\b(?:${KEYWORDS.join("|")})\b)`,
  ].join("|"),
  "gi",
);

/** Only this much of the text is coloured, so that typing in a long script stays quick. */
const COLOURED_LENGTH_MAX = 20_000;

/** @param {string} text */
function colour(text) {
  const parts = [];
  let end = 0;
  for (const match of text.slice(0, COLOURED_LENGTH_MAX).matchAll(TOKEN)) {
    const kind = Object.entries(match.groups ?? {}).find(([, found]) => found)?.[0];
    parts.push(text.slice(end, match.index), h("span", { class: kind }, match[0]));
    end = match.index + match[0].length;
  }
  // The line break gives an empty last line its height.
  return [...parts, `${text.slice(end)}\n`];
}

/** @param {string} draftKey The key under which the text survives a reload of the tab. @param {() => void} onRun */
export function sqlEditor(draftKey, onRun) {
  const copy = h("pre", { "aria-hidden": "true" });
  const input = h("textarea", { "aria-label": "SQL", spellcheck: "false", autocapitalize: "none" });
  input.value =
    sessionStorage.getItem(draftKey) ??
    "SELECT table_name, live_rows\nFROM quiver.tables\nORDER BY live_rows DESC\nLIMIT 10;";
  fill(copy, colour(input.value));

  function changed() {
    fill(copy, colour(input.value));
    try {
      sessionStorage.setItem(draftKey, input.value);
    } catch {
      // The text exceeds the browser's quota, and an older draft must not come back in its place.
      sessionStorage.removeItem(draftKey);
    }
  }
  input.addEventListener("input", changed);
  input.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    onRun();
  });

  return {
    element: h("div", { class: "editor" }, h("div", {}, copy, input)),
    /** The selected text, or all of it. */
    selection: () => input.value.slice(input.selectionStart, input.selectionEnd) || input.value,
    /** @param {string} text */
    replace(text) {
      input.value = text;
      changed();
      input.focus();
    },
  };
}
