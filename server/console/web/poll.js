// Repeats a page's requests while it is visible, and turns counters into rates.

import { failure, patch } from "./dom.js";

const INTERVAL_MILLIS = 2000;

/** Dispatches `refresh`. */
export const refreshes = new EventTarget();
let isPaused = false;

/** Repeats all requests now. */
export function refresh() {
  refreshes.dispatchEvent(new Event("refresh"));
}

/** Returns whether updates are now paused. */
export function togglePause() {
  isPaused = !isPaused;
  if (!isPaused) refresh();
  return isPaused;
}

/**
 * Runs `work` until the signal aborts, never twice at a time.
 * @param {AbortSignal} signal
 * @param {Element} errors Shows why the last run failed.
 * @param {() => Promise<void>} work
 */
export async function poll(signal, errors, work) {
  let isRequested = true;
  let wake = () => {};
  const request = () => {
    isRequested = true;
    wake();
  };
  refreshes.addEventListener("refresh", request, { signal });
  while (!signal.aborted) {
    const started = performance.now();
    if (isRequested || !(isPaused || document.hidden)) {
      isRequested = false;
      await work().then(() => patch(errors), (error) => signal.aborted || patch(errors, failure(error)));
    }
    if (isRequested) continue;
    // A slow broker gets a rest between runs.
    const delay = Math.max(INTERVAL_MILLIS / 2, INTERVAL_MILLIS - (performance.now() - started));
    await new Promise((resolve) => {
      wake = () => resolve(undefined);
      setTimeout(resolve, delay);
    });
  }
}

/** The rates in Pulsar's statistics are long-term averages, so the console measures its own. */
export class Rates {
  /** @type {Map<string, {at: number, count: number}>} */
  #last = new Map();

  /**
   * The increase per second since the previous call. Unknown at first and after a counter's reset.
   * @param {string} name
   * @param {number} count
   */
  of(name, count) {
    const [last, at] = [this.#last.get(name), performance.now()];
    this.#last.set(name, { at, count });
    return last && count >= last.count && at > last.at ? ((count - last.count) * 1000) / (at - last.at) : undefined;
  }
}
