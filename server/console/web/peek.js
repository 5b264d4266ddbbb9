// Reads the messages of several partitions as one list, in the order of their publish times.

import { mapConcurrently } from "./api.js";
import { parseTopic } from "./names.js";

/** @typedef {import("./message.js").Entry} Entry */
/** @typedef {import("./search.js").Cursor} Cursor */
/** @typedef {{entries: Entry[], next: string | null}} Page */
/** @typedef {(cursor: Cursor) => Promise<Page>} Peek */

const PAGE_ENTRIES = 12;

const isAfter = (/** @type {string} */ id, other = "") => id.localeCompare(other, "en", { numeric: true }) > 0;

/**
 * The broker numbers a subscription's entries from its oldest, so every ack shifts them.
 * Here `start` and `next` are the number and id of the last entry read, which is looked for again.
 * @param {Record<string, string>} query
 * @param {(query: Record<string, string>) => Promise<Page>} peek
 * @returns {Promise<Page>}
 */
export async function peekUnacknowledged({ start = "1", count }, peek) {
  const [place, last] = start.split(" ");
  const hasPassed = (/** @type {Entry | undefined} */ entry) => !entry || isAfter(entry.id, last);
  let page = await peek({ start: place, count });
  for (let at = Number(place); at > 1 && hasPassed(page.entries[0]);) {
    at = Math.max(1, at - Number(count));
    page = await peek({ start: String(at), count });
  }
  while (page.next !== null && !hasPassed(page.entries.at(-1))) page = await peek({ start: page.next, count });
  return { entries: page.entries.filter(hasPassed), next: page.next && `${Number(page.next) - 1} ${page.entries.at(-1)?.id}` };
}

/**
 * Partitions are read at different moments. The list ends at the latest publish time that any has now, so that none runs ahead.
 * @param {Cursor[]} cursors
 * @param {Peek} peek
 */
async function endOf(cursors, peek) {
  const lasts = await mapConcurrently(cursors, async (cursor) =>
    (await peek({ ...cursor, path: parseTopic(cursor.topic).fullPath, query: { backward: "true", count: "1" } })).entries.at(0));
  const time = Math.max(...lasts.map((last) => last?.publishTime ?? 0));
  /** @type {(cursor: Cursor, id: string) => boolean} Producers' clocks differ, so a time alone must not hide what is already stored. */
  const isNew = (cursor, id) => isAfter(id, lasts[cursors.indexOf(cursor)]?.id);
  return { time, isNew };
}

/**
 * Each partition keeps its own order. An entry's error comes after its messages, with the index -1.
 * @param {Cursor[]} cursors
 * @param {Peek} peek
 * @param {(cursor: Cursor, time: number) => Promise<string>} seek Finds the first entry from a publish time on.
 * @returns {AsyncGenerator<import("./search.js").Match, undefined>}
 */
export async function* merge(cursors, peek, seek) {
  const isBackward = cursors[0].query.backward === "true";
  const end = cursors.length > 1 && (await endOf(cursors, peek));
  /** @type {(cursor: Cursor, query: Record<string, string>) => Promise<Page & {cursor: Cursor}>} */
  const read = async (cursor, query) => {
    const { entries: all, next } = await peek({ ...cursor, query: { ...cursor.query, count: String(PAGE_ENTRIES), ...query } });
    const entries = all.filter(({ id, publishTime }) => !(end && publishTime > end.time && end.isNew(cursor, id)));
    if (!end || !isBackward || entries.length > 0 || next === null) return { cursor, entries, next };
    // A busy partition can be thousands of entries past the end.
    const found = query.start ? next : await seek(cursor, end.time + 1).catch(() => next);
    return read(cursor, { start: end.isNew(cursor, found) ? found : next });
  };
  let pages = await mapConcurrently(cursors, (cursor) => read(cursor, { count: String(Math.ceil(PAGE_ENTRIES / cursors.length)) }));
  // An unreadable entry has no time, and must not hold back the rest of its partition.
  const rank = (/** @type {Entry[]} */ [first]) => (first.publishTime === undefined ? -Number.MAX_VALUE : isBackward ? -first.publishTime : first.publishTime);
  while ((pages = pages.filter(({ entries }) => entries.length > 0)).length > 0) {
    const [{ cursor, entries, next }] = pages.sort((a, b) => rank(a.entries) - rank(b.entries));
    const [entry] = entries.splice(0, 1);
    const indexes = [...entry.messages.keys()];
    for (const index of isBackward ? indexes.reverse() : indexes) yield { cursor, entry, index };
    if (entry.error) yield { cursor, entry, index: -1 };
    if (entries.length === 0 && next !== null) pages[0] = await read(cursor, { start: next });
  }
}
