// The open transactions that hold back a topic or its partitions.

import { partsOf, post } from "./api.js";
import { openChange } from "./dialog.js";
import { h, section } from "./dom.js";
import { duration } from "./format.js";
import { messageId } from "./names.js";
import { table } from "./table.js";

/**
 * Updates keep a button and its listener, so the id is read from the button.
 * @param {Event} event
 */
function openAbort(event) {
  const id = /** @type {HTMLButtonElement} */ (event.currentTarget).value;
  openChange("Abort a transaction", "Abort", [], () => ({
    summary: [h("p", {}, `Abort transaction ${id}? On all its topics, its messages are never delivered and its acks are undone. Its owner can no longer commit it.`)],
    run: () => post(`admin/v3/transactions/abortTransaction/${id.slice(1, -1).replace(",", "/")}`).then(() => `Aborted transaction ${id}.`),
  }));
}

/**
 * @param {string} topic
 * @param {import("./api.js").TopicStats} found
 * @param {boolean} mayAbort
 */
export function transactionsSection(topic, found, mayAbort) {
  const all = partsOf(topic, found).flatMap(([name, { oldestTransaction }]) => (oldestTransaction ? [{ name, ...oldestTransaction }] : []));
  const headings = ["Transaction", "Owner", "Holds back from", "#Age", "#Timeout", "#Action"];
  return all.length > 0 && section("Held back by a transaction", table(headings, all, (one) => [
    one.id,
    one.owner ?? "–",
    messageId(one.name, one.firstMessage),
    duration(one.ageMillis),
    duration(one.timeoutMillis),
    mayAbort ? h("button", { type: "button", value: one.id, click: openAbort }, "Abort…") : "A superuser can abort it",
  ], ""));
}
