// Searches stored messages by peeking at a bounded number of them.

/** @typedef {import("./message.js").Entry} Entry */
/** @typedef {{topic: string, path: string, label: string, query: Record<string, string>}} Cursor Where a partition's search goes on. */
/** @typedef {{cursor: Cursor, entry: Entry, index: number}} Match */

/** One step ends with the page that reaches one of these. */
const [MESSAGES_MAX, BYTES_MAX, MATCHES_MAX, MILLIS_MAX] = [10_000, 64 * 2 ** 20, 50, 10_000];
const PAGE_ENTRIES = 100;

/**
 * One step of a search. The partitions take turns, and those that have more stay in `cursors`.
 * @param {Cursor[]} cursors
 * @param {string} text
 * @param {(path: string, query: Record<string, string>) => Promise<{entries: Entry[], next: string | null}>} peek
 * @param {(entry: Entry, index: number) => string} valueOf
 */
export async function search(cursors, text, peek, valueOf) {
  const [wanted, deadline] = [text.toLowerCase(), performance.now() + MILLIS_MAX];
  /** @type {Match[]} */
  const matches = [];
  let [messages, bytes, partial] = [0, 0, 0];
  while (cursors.length > 0 && messages < MESSAGES_MAX && bytes < BYTES_MAX && matches.length < MATCHES_MAX && performance.now() < deadline) {
    const cursor = cursors[0];
    const { entries, next } = await peek(cursor.path, { ...cursor.query, count: String(PAGE_ENTRIES) });
    cursors.shift();
    if (next !== null) cursors.push({ ...cursor, query: { ...cursor.query, start: next } });
    for (const entry of entries) {
      // Base64 has four characters for three bytes.
      const isCut = entry.messages.some(({ payload, size }) => payload !== null && (payload.length / 4) * 3 < size);
      partial += Number(Boolean(entry.error) || entry.encrypted || (entry.chunks ?? 1) > 1 || isCut);
      entry.messages.forEach(({ key, properties, size }, index) => {
        [messages, bytes] = [messages + 1, bytes + size];
        const parts = [key ?? "", ...Object.entries(properties).map((pair) => pair.join("=")), valueOf(entry, index)];
        if (parts.some((part) => part.toLowerCase().includes(wanted))) matches.push({ cursor, entry, index });
      });
    }
  }
  return { matches, messages, partial };
}
