// The button and the dialog that edit the session settings of the pages.

import { changeSettings, currentSettings } from "./api.js";
import { fill, h } from "./dom.js";
import * as format from "./format.js";
import { badge, button, failure, field, showDialog } from "./widgets.js";

/** @import { Setting } from "./api.js" */

/** @param {() => void} onChange */
export function settingsButton(onChange) {
  const element = button("", () => edit(changed));
  function draw() {
    const settings = currentSettings();
    fill(element, h("span", {}, "Settings"), settings.length > 0 && badge(format.count(settings.length), "warning"));
    element.title = settings.map((it) => it.join(" = ")).join("\n");
  }
  function changed() {
    draw();
    onChange();
  }
  draw();
  return element;
}

/** @param {() => void} onChange */
function edit(onChange) {
  const [list, problem] = [h("div", { class: "stack" }), h("div")];
  const submit = h("button", { class: "primary" }, "Apply");

  /** @param {Setting} setting */
  function add([name, value] = ["", ""]) {
    const plain = { spellcheck: "false", autocapitalize: "none" };
    /** @type {HTMLElement} */
    const row = h(
      "div",
      { class: "toolbar" },
      field("Name", h("input", { ...plain, value: name, placeholder: "app.tenant" })),
      field("Value", h("input", { ...plain, value })),
      button("Remove", () => row.remove()),
    );
    list.append(row);
    row.querySelector("input")?.focus();
  }

  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    const settings = [...list.children].map((row) => {
      const [name, value] = row.querySelectorAll("input");
      return /** @type {Setting} */ ([name.value.trim(), value.value]);
    });
    submit.disabled = true;
    try {
      await changeSettings(settings.filter(([name, value]) => name || value));
      dialog.close();
      onChange();
    } catch (error) {
      fill(problem, failure(error));
      submit.disabled = false;
    }
  }

  currentSettings().forEach((it) => add(it));
  if (!list.children.length) add();
  const actions = [submit, button("Add a setting", () => add()), button("Cancel", () => dialog.close())];
  const dialog = showDialog(
    "Session settings",
    h(
      "form",
      { class: "stack settings", onsubmit },
      h("p", { class: "muted" }, "They apply to all pages until you log out, but not to the editor on the Query page."),
      list,
      problem,
      h("div", { class: "toolbar" }, actions),
    ),
  );
}
