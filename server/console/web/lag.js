// The lag of subscriptions, in messages, over all partitions of a topic.

import { get } from "./api.js";

const SUMMED = /** @type {const} */ (["messages", "deliverable", "delayed", "resting", "inFlight", "guessed", "publishRate", "drainRate"]);

/** @typedef {Record<typeof SUMMED[number], number> & {subscription: string, oldestAgeMillis: number | null, stalled: boolean}} Lag */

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
    total.stalled ||= row.stalled;
    if (row.oldestAgeMillis !== null) total.oldestAgeMillis = Math.max(total.oldestAgeMillis ?? 0, row.oldestAgeMillis);
  }
  return totals;
}
