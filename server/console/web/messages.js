// Peeks at the messages of a topic or subscription, and decodes them by their schema versions.

import { ApiError, get, isDenial } from "./api.js";
import { fromBase64, hexDump, textOrBytes } from "./bytes.js";
import { badge, button, definitions, failure, fill, h, note, reasonOf, section, select, submitting } from "./dom.js";
import { counted, number, size, time } from "./format.js";
import { Raw, prettyOrPlain, stringify } from "./json.js";
import { idPattern, messageId, parseTopic, partitionNames, subscriptionPath } from "./names.js";
import { merge, peekUnacknowledged } from "./peek.js";
import { refreshes } from "./poll.js";
import { codecOf } from "./schema.js";
import { search } from "./search.js";

/** @typedef {{key: string | null, keyIsBase64: boolean, properties: Record<string, string>, eventTime: number | null, size: number, payload: string | null}} Message */
/**
 * @typedef {object} Entry Only `id` and `messages` are set if its metadata cannot be read.
 * @property {string} id
 * @property {Message[]} messages
 * @property {string} [error]
 * @property {string} producer
 * @property {number} publishTime
 * @property {number | null} deliverAt
 * @property {number | null} [schemaVersion]
 * @property {number | null} batchSize
 * @property {number | null} chunkId
 * @property {number | null} chunks
 * @property {number | null} markerType
 * @property {string | null} replicatedFrom
 * @property {string} compression
 * @property {boolean} encrypted
 * @property {string} [txnId]
 * @property {"open" | "aborted" | "held-back" | null} [txnState]
 */
/** @typedef {{label: string, codec: import("./schema.js").Codec}} Decoder */

const [FIRST_ROWS, MORE_ROWS] = [10, 50];
/** The most partitions that are read as one list. */
const MERGED_MAX = 64;
const PREVIEW_CHARACTERS = 200;
/** A page of large batches can have thousands. */
const MATCHES_SHOWN = 200;

/**
 * The decoded value, or the bytes with the reason why they are not decoded.
 * @param {Entry} entry
 * @param {Message} message
 * @param {Uint8Array | null} payload
 * @param {Decoder | undefined} decoder
 * @returns {{value: unknown, problem?: string}}
 */
function decode(entry, message, payload, decoder) {
  if (payload === null) return { value: null };
  const undecoded = (/** @type {string} */ problem) => ({ value: textOrBytes(payload), problem });
  if (entry.encrypted) return undecoded("The payload is encrypted.");
  if ((entry.chunks ?? 1) > 1) return undecoded(`This is chunk ${(entry.chunkId ?? 0) + 1} of ${entry.chunks}; only a consumer can join them.`);
  if (payload.length < message.size) return undecoded(`Only the first ${size(payload.length)} are shown, and not decoded.`);
  try {
    const key = message.key !== null && message.keyIsBase64 ? fromBase64(message.key) : null;
    return { value: decoder ? decoder.codec.decode(payload, key) : textOrBytes(payload) };
  } catch (error) {
    return undecoded(`The payload cannot be decoded as ${decoder?.label}: ${reasonOf(error)}`);
  }
}

/**
 * @param {Entry} entry
 * @param {number} index
 * @param {Decoder | undefined} decoder
 */
function contentOf(entry, index, decoder) {
  const message = entry.messages[index];
  const payload = message.payload === null ? null : fromBase64(message.payload);
  const { value, problem } = decode(entry, message, payload, decoder);
  const text = (/** @type {boolean} */ isPretty) => {
    if (typeof value === "string") return isPretty && !decoder ? prettyOrPlain(value) : value;
    return value instanceof Raw ? value.text : stringify(value, isPretty);
  };
  return { message, payload, problem, text };
}

/**
 * @param {Entry} entry
 * @param {number} index
 * @param {Decoder | undefined} decoder
 * @param {import("./search.js").Cursor} cursor
 */
function messageRow(entry, index, decoder, { topic, label }) {
  const id = messageId(topic, entry.id, entry.batchSize === null ? -1 : index);
  if (index < 0) return h("p", { class: "warning" }, `Entry ${id}: ${entry.error}`);
  const { message, payload, problem, text } = contentOf(entry, index, decoder);
  const properties = Object.entries(message.properties);
  const body = () => h("div", { class: "detail" },
    problem ? h("p", { class: "warning" }, problem) : null,
    h("pre", { class: "value" }, text(true)),
    definitions("facts", [
      ["Key", message.key === null ? null : `${message.key}${message.keyIsBase64 ? " (Base64)" : ""}`],
      ["Properties", properties.length > 0 && h("pre", {}, properties.map(([name, one]) => `${name}=${one}`).join("\n"))],
      ["Published", time(entry.publishTime)],
      ["Producer", entry.producer],
      ["Transaction", entry.txnId],
      ["Event time", message.eventTime === null ? null : time(message.eventTime)],
      ["Deliver at", entry.deliverAt === null ? null : time(entry.deliverAt)],
      ["Replicated from", entry.replicatedFrom],
      ["Schema", decoder?.label],
      ["Compression", entry.compression !== "NONE" && entry.compression],
      ["Size", size(message.size)],
      ["Bytes", payload && payload.length > 0 && hexDump(payload)],
    ]));
  /** @type {HTMLDetailsElement} */
  const row = h("details", { class: "message", toggle: () => row.children.length === 1 && row.append(body()) },
    h("summary", {},
      h("code", { class: "id" }, id),
      h("time", {}, time(entry.publishTime)),
      h("span", { class: "key" }, message.key?.slice(0, PREVIEW_CHARACTERS)),
      h("code", { class: "preview" },
        label ? badge(label) : null,
        entry.txnState ? badge(entry.txnState, entry.txnState === "aborted" ? "bad" : "warn") : null,
        problem ? badge("not decoded", "warn") : null,
        entry.markerType !== null && badge("marker"),
        text(false).slice(0, PREVIEW_CHARACTERS))));
  return row;
}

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
 * Fetches a schema version. If that fails, so does decoding.
 * @param {import("./names.js").Topic} topic
 * @param {number} version
 * @param {AbortSignal} signal
 * @returns {Promise<Decoder>}
 */
function decoderOf(topic, version, signal) {
  return get(`admin/v2/schemas/${topic.path}/schema/${version}`, signal).then(
    (schema) => ({ label: `${schema.type}, version ${version}`, codec: codecOf(schema) }),
    (error) => ({ label: `schema version ${version}`, codec: { decode() { throw error; } } }));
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
  /** @type {Map<unknown, Decoder>} */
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
  const rowOf = (/** @type {import("./search.js").Match} */ { cursor, entry, index }) => messageRow(entry, index, decoders.get(entry.schemaVersion), cursor);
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
