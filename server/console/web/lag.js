// The lag and the waiting dead letters of subscriptions, in messages, over all partitions of a topic.

import { get } from "./api.js";

const SUMMED = /** @type {const} */ (["messages", "deliverable", "delayed", "resting", "inFlight", "guessed", "publishRate", "drainRate"]);
const SUMMED_IF_PRESENT = /** @type {const} */ (["deadLetters", "deadLetterRate"]);
const AGES = /** @type {const} */ (["oldestAgeMillis", "oldestDeadLetterAgeMillis"]);

/** @typedef {Record<typeof SUMMED[number], number> & import("./api.js").DeadLetterFigures & {subscription: string, oldestAgeMillis: number | null, stalled: boolean}} Lag */

/**
 * @param {import("./names.js").Topic} topic
 * @param {AbortSignal} signal
 * @param {string} [subscription]
 */
export async function lagOf(topic, signal, subscription) {
  /** @type {Lag[]} */
  const rows = await get(`hulse/lag/${topic.fullPath}`, signal, subscription === undefined ? {} : { subscription });
  /** @type {Map<string, Lag>} */
  const totals = new Map();
  for (const row of rows) {
    const total = totals.get(row.subscription);
    if (!total) {
      totals.set(row.subscription, row);
      continue;
    }
    for (const name of SUMMED) total[name] += row[name];
    for (const name of SUMMED_IF_PRESENT) total[name] = (total[name] ?? 0) + (row[name] ?? 0);
    total.stalled ||= row.stalled;
    for (const name of AGES) {
      const age = row[name];
      if (typeof age === "number") total[name] = Math.max(total[name] ?? 0, age);
    }
  }
  return totals;
}
