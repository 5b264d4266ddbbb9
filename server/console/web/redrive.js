// Returns a subscription's dead letters to it, or discards them. A dry run comes before each confirmation.

import { control, summary } from "./cursor.js";
import { openChange } from "./dialog.js";
import { choice, field, h } from "./dom.js";
import { counted } from "./format.js";

/** @typedef {import("./cursor.js").Cursor} Cursor */
/** @typedef {{from?: string, limit?: string, message?: string}} Selection Without `from`, the broker takes the subscription's own dead-letter topics. */
/** @typedef {{topics: string[], messages: number}} Outcome */

const COUNT_MAX = 1e9;

/**
 * The fields that choose dead letters, unless one is already chosen, and a function that reads them.
 * @param {Selection} given
 * @returns {{fields: import("./dom.js").Child[], read: () => Selection}}
 */
function selectionForm(given) {
  if (given.message) return { fields: [], read: () => given };
  const limit = h("input", { type: "number", min: 1, max: COUNT_MAX, value: 1, required: true });
  const id = h("input", { required: true, placeholder: "Its id in the dead-letter topic" });
  const { chosen, fields } = choice("Which dead letters", [["all", "All that wait"], ["oldest", "The oldest", limit, "At most"], ["one", "One", id, "Message id"]]);
  const read = () => {
    if (chosen.value === "oldest") return { ...given, limit: String(limit.valueAsNumber) };
    return chosen.value === "one" ? { ...given, message: id.value.trim() } : given;
  };
  return { fields, read };
}

/**
 * What an action would take now. Fails if that is nothing.
 * @param {Cursor} cursor
 * @param {"redrive" | "discard"} action
 * @param {Selection} selection
 */
async function dryRun(cursor, action, selection) {
  /** @type {Outcome} */
  const { topics, messages } = await control(cursor, action, { ...selection, dryRun: "true" });
  if (messages === 0) throw new Error(selection.message ? `No dead letter with the id ${selection.message} waits.` : "No dead letters wait.");
  /** @type {[string, string][]} */
  const details = [["From", topics.join(", ")], ["Dry run", `Found ${counted(messages, "dead letter")}. Nothing has changed yet.`]];
  return { messages, details };
}

/** @param {Selection} selection */
function describe({ limit, message }) {
  if (message) return `dead letter ${message}`;
  return limit ? `at most ${counted(Number(limit), "dead letter")}, the oldest first` : "all waiting dead letters";
}

/**
 * @param {Cursor} cursor
 * @param {Selection} given
 */
export function openRedrive(cursor, given) {
  const { fields, read } = selectionForm(given);
  const rate = h("input", { type: "number", min: 1, max: COUNT_MAX, placeholder: "Unlimited" });
  openChange("Return dead letters", "Redrive", given.message ? [] : [...fields, field("Messages per second", rate)], async () => {
    const [selection, perSecond] = [read(), rate.valueAsNumber];
    const { details } = await dryRun(cursor, "redrive", selection);
    return {
      summary: summary(cursor, `Return ${describe(selection)}`, "Returned dead letters are published again, for this subscription alone.",
        [...details, ["Rate", perSecond > 0 && `At most ${counted(perSecond, "message")} a second`]]),
      run: async () => {
        /** @type {Outcome} */
        const { messages } = await control(cursor, "redrive", perSecond > 0 ? { ...selection, rate: String(perSecond) } : selection);
        return `Returning ${counted(messages, "dead letter")} to ${cursor.subscription}.`;
      },
    };
  });
}

/**
 * @param {Cursor} cursor
 * @param {Selection} given
 */
export function openDiscard(cursor, given) {
  const { fields, read } = selectionForm(given);
  openChange("Discard dead letters", "Discard", fields, async () => {
    const selection = read();
    const found = await dryRun(cursor, "discard", selection);
    // Those that arrive after the dry run were not confirmed.
    const confirmed = selection.message ? selection : { ...selection, limit: String(found.messages) };
    return {
      summary: summary(cursor, `Discard ${describe(confirmed)}`, "Discarded dead letters can never be returned, and the broker may delete them.", found.details),
      run: async () => {
        /** @type {Outcome} */
        const { messages } = await control(cursor, "discard", confirmed);
        return `Discarded ${counted(messages, "dead letter")} of ${cursor.subscription}.`;
      },
    };
  });
}
