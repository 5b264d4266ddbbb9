// Reads the messages of several partitions as one list, in the order of their publish times.

import { mapConcurrently } from "./api.js";

/** @typedef {import("./messages.js").Entry} Entry */
/** @typedef {import("./search.js").Cursor} Cursor */

const PAGE_ENTRIES = 12;

/**
 * Each partition keeps its own order. An entry's error comes after its messages, with the index -1.
 * @param {Cursor[]} cursors
 * @param {(cursor: Cursor) => Promise<{entries: Entry[], next: string | null}>} peek
 * @returns {AsyncGenerator<import("./search.js").Match, undefined>}
 */
export async function* merge(cursors, peek) {
  const isBackward = cursors[0].query.backward === "true";
  const read = async (/** @type {Cursor} */ cursor, /** @type {Record<string, string>} */ query) =>
    ({ cursor, ...(await peek({ ...cursor, query: { ...cursor.query, ...query } })) });
  let pages = await mapConcurrently(cursors, (cursor) => read(cursor, { count: String(Math.ceil(PAGE_ENTRIES / cursors.length)) }));
  // An unreadable entry has no time, and must not hold back the rest of its partition.
  const rank = (/** @type {Entry[]} */ [first]) => (first.publishTime === undefined ? -Number.MAX_VALUE : isBackward ? -first.publishTime : first.publishTime);
  while ((pages = pages.filter(({ entries }) => entries.length > 0)).length > 0) {
    const [{ cursor, entries, next }] = pages.sort((a, b) => rank(a.entries) - rank(b.entries));
    const [entry] = entries.splice(0, 1);
    const indexes = [...entry.messages.keys()];
    for (const index of isBackward ? indexes.reverse() : indexes) yield { cursor, entry, index };
    if (entry.error) yield { cursor, entry, index: -1 };
    if (entries.length === 0 && next !== null) pages[0] = await read(cursor, { start: next, count: String(PAGE_ENTRIES) });
  }
}
