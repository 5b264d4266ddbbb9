// The broker's history of rates and lag, with which the charts start.

import { get, orNull, own } from "./api.js";
import { LIVE_REACH_MILLIS } from "./chart.js";
import { fill, h, note } from "./dom.js";
import { counted, time } from "./format.js";
import { poll } from "./poll.js";

/** @typedef {"rateIn" | "rateOut" | "ackRate" | "lag"} Figure */
/** @typedef {Record<Figure | "time", number>} Sample */
/** @typedef {(figure: Figure, subscription?: string) => import("./chart.js").Point[]} Past */

/**
 * Reads the history now, and again after the page was paused or hidden. Returns the element for its errors.
 * @param {string} path Of a namespace or a topic, or "" for the cluster.
 * @param {AbortSignal} signal
 * @param {(past: Past, subscriptions: string[]) => void} use
 */
export function followHistory(path, signal, use) {
  const [errors, notes] = [h("div"), h("div")];
  let lastRun = 0;
  poll(signal, errors, async () => {
    /** @type {{intervalSeconds: number, now: number, since: number | null, missingBrokers: number, points: Sample[], subscriptions: Record<string, Sample[]>} | null} */
    const found = Date.now() - lastRun > LIVE_REACH_MILLIS ? await get(`hulse/history${path && "/"}${path}`, signal).catch(orNull) : null;
    lastRun = Date.now();
    if (!found) return;
    fill(notes, found.missingBrokers > 0 && note(`The history lacks the topics of ${counted(found.missingBrokers, "broker")} that did not answer.`),
      found.points.some((it) => it.time < (found.since ?? 0)) && note(`A broker's history begins at ${time(found.since ?? 0)}. Earlier sums lack what it served before.`));
    const [skew, reach] = [Date.now() - found.now, found.intervalSeconds * 1500];
    use((figure, subscription) => (subscription === undefined ? found.points : own(found.subscriptions, subscription) ?? [])
      .map((sample) => ({ at: sample.time + skew, value: sample[figure], reach })), Object.keys(found.subscriptions));
  });
  return h("div", {}, errors, notes);
}
