// Lists and searches the messages of a topic or subscription.

import { ApiError, get, isDenial } from "./api.js";
import { button, failure, fill, h, note, section, select, submitting } from "./dom.js";
import { counted, number } from "./format.js";
import { contentOf, decoderOf, messageRow } from "./message.js";
import { idPattern, messageId, parseTopic, partitionNames, subscriptionPath } from "./names.js";
import { merge, peekUnacknowledged } from "./peek.js";
import { refreshes } from "./poll.js";
import { search } from "./search.js";

/** @typedef {import("./message.js").Entry} Entry */

const [FIRST_ROWS, MORE_ROWS] = [10, 50];
/** The most partitions that are read as one list. */
const MERGED_MAX = 64;
/** A page of large batches can have thousands. */
const MATCHES_SHOWN = 200;

/**
 * The partitions to choose from, as `FIRST-LAST`: those that are read together, and then each.
 * @param {number} count
 * @returns {[string, string][]}
 */
function partitionChoices(count) {
  const spans = (/** @type {number} */ width) => Array.from({ length: Math.ceil(count / width) }, (_, at) => [at * width, Math.min(count, (at + 1) * width) - 1]);
  return [...spans(MERGED_MAX).filter(([first, last]) => first < last), ...spans(1)].map(([first, last]) =>
    [`${first}-${last}`, first === last ? `Partition ${first}` : count <= MERGED_MAX ? "All partitions" : `Partitions ${first}–${last}`]);
}

/**
 * @param {import("./names.js").Topic} topic
 * @param {number} partitions
 * @param {string | undefined} subscription
 * @param {boolean} mayRead
 * @param {AbortSignal} signal
 */
export function messagesSection(topic, partitions, subscription, mayRead, signal) {
  const title = subscription === undefined ? "Messages" : "Unacknowledged messages";
  if (!mayRead) return section(title, note("Your role may not read these messages."));
  const partition = select(partitionChoices(Math.max(1, partitions)), { "aria-label": "Partition", change: () => {
    from.value = "";
    peek();
  } });
  const order = select([["true", "Newest first"], ["false", "Oldest first"]], { "aria-label": "Order", change: () => peek() });
  const from = h("input", { "aria-label": "Start at", size: 17, placeholder: "From message id" });
  const [rows, footer] = [h("div", {}, note("Reading…")), h("div", { class: "controls" })];
  const text = h("input", { type: "search", required: true, "aria-label": "Text to search for", placeholder: "Key, property or value" });
  /** @type {Map<unknown, import("./message.js").Decoder>} */
  const decoders = new Map();
  let [current, isSearch] = [new AbortController(), false];

  /** @type {(path: string, query: Record<string, string>) => Promise<{entries: Entry[], next: string | null}>} */
  const page = async (path, query) => {
    const both = AbortSignal.any([signal, current.signal]);
    const read = (/** @type {typeof query} */ one) => get(`hulse/peek/${path}`, both, one);
    // Only a topic is read in a direction.
    const found = await ("backward" in query ? read(query) : peekUnacknowledged(query, read));
    for (const { schemaVersion: version } of found.entries) {
      if (typeof version === "number" && !decoders.has(version)) decoders.set(version, await decoderOf(topic, version, signal));
    }
    both.throwIfAborted();
    return found;
  };
  /** @param {() => Promise<import("./dom.js").Child[]>} work Returns the rows and the footer. */
  const show = async (work) => {
    current.abort();
    const own = (current = new AbortController());
    const [content, controls] = await work().catch((error) => [failure(error), null]);
    if (own.signal.aborted) return;
    const hadFocus = footer.contains(document.activeElement);
    fill(rows, content);
    fill(footer, controls);
    if (hadFocus) ((isSearch ? null : footer.querySelector("button")) ?? rows.querySelector("summary"))?.focus({ preventScroll: !isSearch });
  };
  const rowOf = (/** @type {import("./search.js").Match} */ { cursor, entry, index }) =>
    messageRow(entry, index, decoders.get(entry.schemaVersion), messageId(cursor.topic, entry.id, entry.batchSize === null ? -1 : index), cursor.label);
  const peek = () => {
    const [first, last] = partition.value.split("-").map(Number);
    // An id names a message of one partition.
    from.hidden = from.disabled = first < last;
    from.pattern = idPattern(partitionNames(topic, partitions)[first]);
    const start = from.value.split(":", 2).join(":");
    /** @type {import("./dom.js").Item[]} */
    const shown = [first < last && partitions > MERGED_MAX && note(`These are partitions ${first}–${last} of ${number(partitions)}. Choose others above.`)];
    const failed = new Set();
    const messages = merge(restart(false, start ? { start } : {}).slice(first, last + 1), ({ path, query, label }) => page(path, query).catch((error) => {
      if (first === last || !(error instanceof ApiError) || isDenial(error)) throw error;
      // A partition that was never used may not exist.
      if (error.status !== 404 && !failed.has(label)) shown.push(h("p", { class: "warning" }, `Messages of ${label} are missing: ${error.message}`));
      failed.add(label);
      return { entries: [], next: null };
    }), ({ path }, at) => get(`admin/v2/${path}/messageid/${at}`, signal).then((id) => `${id.ledgerId}:${id.entryId}`));
    /** @type {(count: number, ahead?: import("./search.js").Match) => Promise<void>} */
    const more = (count, ahead) => show(async () => {
      let next = ahead ?? (await messages.next()).value;
      if (!next) shown.push(note("There are no messages here."));
      for (; next && count-- > 0; next = (await messages.next()).value) shown.push(rowOf(next));
      const further = button("More messages", () => {
        if (further.ariaDisabled) return;
        further.ariaDisabled = "true";
        more(MORE_ROWS, next);
      });
      return [shown, next && further];
    });
    more(FIRST_ROWS);
  };
  /** @type {(cursors: import("./search.js").Cursor[], wanted: string, before: number) => Promise<void>} */
  const find = (cursors, wanted, before) => show(async () => {
    fill(rows, note("Searching…"));
    const { matches, messages, partial } = await search(cursors, wanted, page, (entry, index) => contentOf(entry, index, decoders.get(entry.schemaVersion)).text(false));
    const result = h("p", { class: "note", role: "status" },
      `${counted(matches.length, "match", "matches")} in ${before > 0 ? "the next " : ""}${counted(messages, "message")}`,
      cursors.length > 0 ? ", and more are stored." : ", which is all.",
      matches.length > MATCHES_SHOWN && ` The first ${MATCHES_SHOWN} are shown.`,
      partial > 0 && ` ${counted(partial, "entry was", "entries were")} encrypted, chunked or too large, and not searched whole.`);
    const found = matches.slice(0, MATCHES_SHOWN).map(rowOf);
    return [[result, ...found], cursors.length > 0 && button("Search further", () => find(cursors, wanted, before + messages))];
  });

  const pathOf = (/** @type {string} */ name) => (subscription === undefined ? parseTopic(name).fullPath : subscriptionPath(parseTopic(name), subscription));
  /** @type {(searches: boolean, query: Record<string, string>) => import("./search.js").Cursor[]} */
  const restart = (searches, query) => {
    isSearch = searches;
    decoders.clear();
    fill(footer);
    return partitionNames(topic, partitions).map((name, index) =>
      ({ topic: name, path: pathOf(name), label: partitions > 0 ? `partition ${index}` : "", query: subscription === undefined ? { ...query, backward: order.value } : query }));
  };
  const begin = () => find(restart(true, {}), text.value, 0);
  refreshes.addEventListener("refresh", () => isSearch || peek(), { signal });
  peek();
  return section(title,
    h("div", { class: "controls" },
      h("form", { class: "controls", submit: submitting(peek) }, partitions > 0 && partition, subscription === undefined && [order, from], h("button", {}, "Refresh")),
      h("span", { class: "spacer" }),
      h("form", { class: "controls", submit: submitting(begin) }, text, h("button", {}, "Search"))),
    rows, footer);
}
