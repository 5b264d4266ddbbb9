// The sign-in page.

import { signInWithPassword, signInWithToken } from "./api.js";
import { failure, field, fill, h, heading, note, section, submitting } from "./dom.js";

/** @typedef {import("./api.js").Identity} Identity */

/**
 * @param {unknown} reason Why earlier credentials no longer work, if there were any.
 * @param {(identity: Identity) => void} done
 */
export function signInPage(reason, done) {
  const errors = h("div", {}, Boolean(reason) && failure(reason));
  const attempt = (/** @type {() => Promise<Identity>} */ signIn) =>
    submitting(() => signIn().then(done, (error) => fill(errors, failure(error))));
  const token = h("input", { type: "password", required: true, autocomplete: "off" });
  const user = h("input", { required: true, autocomplete: "username" });
  const password = h("input", { type: "password", required: true, autocomplete: "current-password" });
  return h("div", { class: "narrow" },
    heading([], "Sign in"),
    errors,
    !window.isSecureContext && h("p", { class: "warning" }, "This connection is not encrypted, so others on the network can read your credentials."),
    section("With a token",
      h("form", { submit: attempt(() => signInWithToken(token.value.trim())) },
        field("Token", token), h("button", { class: "primary" }, "Sign in with token"))),
    section("With a password",
      h("form", { submit: attempt(() => signInWithPassword(user.value, password.value)) },
        field("User", user), field("Password", password), h("button", {}, "Sign in with password"))),
    note("A token is kept until this tab closes, a password until the page is reloaded."));
}
