// The login form.

import { logIn } from "../api.js";
import { fill, h } from "../dom.js";
import { failure, field } from "../widgets.js";

/** @param {() => void} onLogin @param {unknown} [reason] Why the previous login has ended. */
export function loginPage(onLogin, reason) {
  const name = { value: "quiver", required: true, autocapitalize: "none", spellcheck: "false" };
  const user = h("input", { ...name, name: "user", autocomplete: "username" });
  const password = h("input", { type: "password", name: "password", autocomplete: "current-password" });
  const database = h("input", { ...name, name: "database" });
  const submit = h("button", { class: "primary" }, "Log in");
  const problem = h("div", {}, reason ? failure(reason) : null);

  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    submit.disabled = true;
    try {
      await logIn(user.value, password.value, database.value);
      onLogin();
    } catch (error) {
      fill(problem, failure(error));
      submit.disabled = false;
      password.select();
    }
  }

  const advice = isSecureContext
    ? h("small", {}, "On the server's own machine you need no password, unless its rules ask for one.")
    : h(
        "p",
        { class: "message warning" },
        "This connection is not encrypted, so others on the network can read your password. Start the server with --tls-cert.",
      );
  return h(
    "main",
    { class: "login" },
    h(
      "form",
      { class: "card stack", onsubmit },
      h("h1", { class: "brand" }, h("img", { src: "console/icon.svg", alt: "" }), "Quiver"),
      h("p", { class: "muted" }, "Log in as a database role. The console has that role's privileges."),
      problem,
      field("Role", user),
      field("Password", password),
      field("Database", database),
      submit,
      advice,
    ),
  );
}
