// The dialog of every change: a form, then a summary to confirm.

import { session } from "./api.js";
import { button, failure, fill, h, note, submitting } from "./dom.js";
import { refresh } from "./poll.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{summary: Child[], run: () => Promise<string>, next?: string}} Change `run` returns what it has done, and `next` is the page to go to. */

/** The style sheet fades it out. */
const notice = /** @type {HTMLElement} */ (document.getElementById("notice"));

/** The broker's warning about the change under way, such as that a policy is not enforced. */
let warning = "";
session.addEventListener("warning", (event) => (warning = ` The broker warns: ${/** @type {CustomEvent} */ (event).detail}.`));

/**
 * @param {string} title
 * @param {string} verb The label of the button that confirms.
 * @param {Child[]} fields Without any, the dialog starts at the summary.
 * @param {() => Change | Promise<Change>} prepare Reads the fields, and throws if they are invalid. It may ask the broker, but changes nothing.
 */
export function openChange(title, verb, fields, prepare) {
  const [body, errors] = [h("div"), h("div")];
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { "aria-label": title, close: () => dialog.remove() }, h("h2", {}, title), errors, body);
  let isReviewing = false;
  const review = async () => {
    if (isReviewing) return;
    isReviewing = true;
    fill(errors, note("Checking…"));
    try {
      confirm(await prepare());
    } catch (error) {
      fill(errors, failure(error));
    }
    isReviewing = false;
  };
  const form = h("form", { submit: submitting(review) }, ...fields,
    h("div", { class: "controls end" }, button("Cancel", () => dialog.close()), h("button", { class: "primary" }, "Review")));
  const edit = () => {
    fill(body, form);
    /** @type {HTMLElement | null} */ (form.querySelector(":is(select, input, textarea):enabled"))?.focus();
  };
  const confirm = (/** @type {Change} */ change) => {
    const back = fields.length > 0 ? button("Back", edit) : button("Cancel", () => dialog.close());
    const run = button(verb, async () => {
      run.disabled = back.disabled = true;
      try {
        warning = "";
        const done = await change.run();
        dialog.close();
        if (change.next) {
          if (change.next !== location.hash) history.pushState(null, "", change.next);
          dispatchEvent(new HashChangeEvent("hashchange"));
        }
        fill(notice, done + warning);
      } catch (error) {
        // Repeating a change that may have been made takes another review.
        back.disabled = false;
        fill(errors, failure(error));
        back.focus();
        if (!dialog.open) fill(notice, `${title}: ${errors.textContent}`);
      }
      refresh();
    }, "danger");
    fill(errors);
    // The buttons trade places, so that a double click on Review does not confirm.
    fill(body, ...change.summary, h("div", { class: "controls" }, run, back));
    back.focus();
  };
  document.querySelector("main")?.append(dialog);
  fill(notice);
  edit();
  dialog.showModal();
  if (fields.length === 0) review();
}
