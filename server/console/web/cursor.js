// Resets or pauses a subscription, and skips or releases its messages.

import { currentPartitions, post } from "./api.js";
import { openChange } from "./dialog.js";
import { choice, definitions, h, reasonOf } from "./dom.js";
import { counted, time } from "./format.js";
import { idPattern, subscriptionPath } from "./names.js";

/** @typedef {{topic: import("./names.js").Topic, partitions: number, subscription: string}} Cursor */

const LOST = "This subscription will not receive the skipped messages, and the broker may delete them.";
const REPEATED = "Later messages are delivered again, also those that were acknowledged.";

/**
 * @param {Cursor} cursor
 * @param {string} change
 * @param {string} warning
 * @param {[string, import("./dom.js").Child][]} details
 */
export function summary({ topic, partitions, subscription }, change, warning, details = []) {
  return [
    definitions("facts", [
      ["Topic", partitions > 0 ? `${topic.name} (${counted(partitions, "partition")})` : topic.name],
      ["Subscription", subscription],
      ["Change", change],
      ...details,
    ]),
    h("p", { class: "warning" }, warning,
      subscription === "__compaction" && " Compaction uses this subscription: the compacted view can become wrong."),
  ];
}

/**
 * The broker resets to a position only one partition at a time.
 * @param {Cursor} cursor
 * @param {unknown} position
 */
async function resetPartitions(cursor, position) {
  for await (const { index, partition } of currentPartitions(cursor)) {
    await post(`admin/v2/${subscriptionPath(partition, cursor.subscription)}/resetcursor`, position).catch((error) => {
      throw index === 0 ? error : new Error(`Only the partitions before ${index} were reset: ${reasonOf(error)}`);
    });
  }
}

/** @param {Cursor} cursor */
export function openReset(cursor) {
  const when = h("input", { type: "datetime-local", step: 1, required: true });
  const id = h("input", { required: true, pattern: idPattern(cursor.topic.name), placeholder: "LEDGER:ENTRY" });
  /** @type {Parameters<typeof choice>[1]} */
  const choices = [["earliest", "The earliest message"], ["latest", "After the latest message"], ["time", "A publish time", when, "Time (UTC)"]];
  if (cursor.partitions === 0) choices.push(["id", "A message id", id, "Message id"]);
  const { chosen, fields } = choice("Reset to", choices);
  openChange("Reset subscription", "Reset", fields, () => {
    const [ledgerId, entryId, , batchIndex] = id.value.split(":");
    const millis = Date.parse(`${when.value}Z`);
    const path = `admin/v2/${subscriptionPath(cursor.topic, cursor.subscription)}/resetcursor/${millis}`;
    /** @type {Record<string, [string, string, () => Promise<void>]>} */
    const resets = {
      earliest: ["the earliest message", "All stored messages are delivered again.", () => resetPartitions(cursor, "earliest")],
      latest: ["the end of the topic", LOST, () => resetPartitions(cursor, "latest")],
      time: [time(millis), `${REPEATED} Earlier ones are skipped.`, () => post(path)],
      id: [`message ${id.value}`, `${REPEATED} Earlier ones are skipped.`, () => resetPartitions(cursor, { ledgerId, entryId, batchIndex })],
    };
    const [target, warning, reset] = resets[chosen.value];
    return {
      summary: summary(cursor, `Reset to ${target}`, `${warning} Its consumers are disconnected and reconnect.`),
      run: () => reset().then(() => `Reset ${cursor.subscription} to ${target}.`),
    };
  });
}

/**
 * @param {Cursor} cursor
 * @param {string} action
 * @param {Record<string, string>} query
 */
export function control({ topic, subscription }, action, query = {}) {
  return post(`hulse/control/${subscriptionPath(topic, subscription)}/${action}?${new URLSearchParams(query)}`);
}

/** @param {Cursor} cursor */
function idInput({ partitions }) {
  return h("input", { required: true, placeholder: partitions > 0 ? "LEDGER:ENTRY:PARTITION" : "LEDGER:ENTRY" });
}

/**
 * @param {Cursor} cursor
 * @param {boolean} isPaused Whether it is now.
 */
export function openPause(cursor, isPaused) {
  const [verb, warning] = isPaused
    ? ["Resume", "Its consumers receive the backlog."]
    : ["Pause", "Its consumers stay connected and may acknowledge, but receive nothing. The backlog grows."];
  openChange(`${verb} delivery`, verb, [], () => ({
    summary: summary(cursor, verb, warning),
    run: () => control(cursor, verb.toLowerCase()).then(() => `${verb}d ${cursor.subscription}.`),
  }));
}

/** @param {Cursor} cursor */
export function openRelease(cursor) {
  const id = idInput(cursor);
  const { chosen, fields } = choice("What to release", [["id", "One message", id, "Message id"], ["all", "All delayed and backed-off messages"]]);
  openChange("Release messages", "Release", fields, () => {
    const message = chosen.value === "id" && id.value.trim();
    const what = message === false ? "all delayed and backed-off messages" : `message ${message}`;
    return {
      summary: summary(cursor, `Release ${what}`, "Released messages are delivered now, before their time. A batch is released whole."),
      run: () => control(cursor, "release", message === false ? {} : { message }).then(() => `Released ${what} of ${cursor.subscription}.`),
    };
  });
}

/** @param {Cursor} cursor */
export function openSkip(cursor) {
  const id = idInput(cursor);
  const count = h("input", { type: "number", min: 1, max: 1e9, value: 1, required: true });
  /** @type {Parameters<typeof choice>[1]} */
  const choices = [["all", "The whole backlog"], ["id", "One message, also a delayed one", id, "Message id"]];
  if (cursor.partitions === 0) choices.unshift(["some", "The next entries", count, "Entries (a batch is one entry)"]);
  const { chosen, fields } = choice("What to skip", choices);
  openChange("Skip messages", "Skip", fields, () => {
    const message = id.value.trim();
    if (chosen.value === "id") {
      return {
        summary: summary(cursor, `Skip message ${message}`, LOST),
        run: () => control(cursor, "skip", { message }).then(() => `Skipped message ${message} of ${cursor.subscription}.`),
      };
    }
    const [what, action] = chosen.value === "all"
      ? ["the whole backlog", "skip_all"]
      : [counted(count.valueAsNumber, "entry", "entries"), `skip/${count.valueAsNumber}`];
    const path = `admin/v2/${subscriptionPath(cursor.topic, cursor.subscription)}/${action}`;
    return {
      summary: summary(cursor, `Skip ${what}`, LOST),
      run: () => post(path).then(() => `Skipped ${what} of ${cursor.subscription}.`),
    };
  });
}
