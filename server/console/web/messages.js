// Peeks at the messages of a topic or subscription, and decodes them by their schema versions.

import { get } from "./api.js";
import { fromBase64, hexDump, textOrBytes } from "./bytes.js";
import { badge, button, definitions, failure, fill, h, note, reasonOf, section, select, submitting } from "./dom.js";
import { number, size, time } from "./format.js";
import { Raw, prettyOrPlain, stringify } from "./json.js";
import { localName, parseTopic, partitionNames, subscriptionPath } from "./names.js";
import { codecOf } from "./schema.js";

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

const PAGE_ENTRIES = 10;
/** A batch shows this many messages at a time. */
const BATCH_ROWS = 20;
const PREVIEW_CHARACTERS = 200;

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
function messageRow(entry, index, decoder) {
  const message = entry.messages[index];
  const payload = message.payload === null ? null : fromBase64(message.payload);
  const { value, problem } = decode(entry, message, payload, decoder);
  const text = (/** @type {boolean} */ isPretty) => {
    if (typeof value === "string") return isPretty && !decoder ? prettyOrPlain(value) : value;
    return value instanceof Raw ? value.text : stringify(value, isPretty);
  };
  const properties = Object.entries(message.properties);
  const body = () => h("div", { class: "detail" },
    problem ? h("p", { class: "warning" }, problem) : null,
    h("pre", { class: "value" }, text(true)),
    definitions("facts", [
      ["Key", message.key === null ? null : `${message.key}${message.keyIsBase64 ? " (Base64)" : ""}`],
      ["Properties", properties.length > 0 && h("pre", {}, properties.map(([name, one]) => `${name}=${one}`).join("\n"))],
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
      h("code", {}, entry.id, entry.batchSize !== null && ` [${index}]`),
      h("time", {}, time(entry.publishTime)),
      h("span", { class: "key" }, message.key?.slice(0, PREVIEW_CHARACTERS)),
      h("code", { class: "preview" },
        entry.txnState ? badge(entry.txnState, entry.txnState === "aborted" ? "bad" : "warn") : null,
        problem ? badge("not decoded", "warn") : null,
        entry.markerType !== null && badge("marker"),
        text(false).slice(0, PREVIEW_CHARACTERS))));
  return row;
}

/**
 * @param {Entry} entry
 * @param {Decoder | undefined} decoder
 */
function entryRows(entry, decoder) {
  const rows = h("div");
  const showMore = () => {
    const first = rows.children.length;
    const end = Math.min(entry.messages.length, first + BATCH_ROWS);
    for (let index = first; index < end; index++) rows.append(messageRow(entry, index, decoder));
    fill(more, `${number(entry.messages.length - end)} more in batch ${entry.id}`);
    more.hidden = end === entry.messages.length;
  };
  const more = button("", showMore);
  showMore();
  return [rows, more, entry.error ? h("p", { class: "warning" }, `Entry ${entry.id}: ${entry.error}`) : null];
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
 * @param {AbortSignal} signal
 */
export function messagesSection(topic, partitions, subscription, signal) {
  const partition = select(partitionNames(topic, partitions).map((name) => [name, localName(name)]), { "aria-label": "Partition" });
  const order = select([["true", "Newest first"], ["false", "Oldest first"]], { "aria-label": "Order" });
  const from = h("input", { "aria-label": "Start at", pattern: "\\d+:\\d+", placeholder: "Start at LEDGER:ENTRY" });
  const [rows, footer] = [h("div", {}, note("Peeking acknowledges nothing.")), h("div", { class: "controls" })];
  let current = new AbortController();

  /**
   * @param {string} path
   * @param {Record<string, string>} query
   */
  const load = async (path, query) => {
    current.abort();
    current = new AbortController();
    const both = AbortSignal.any([signal, current.signal]);
    try {
      /** @type {{entries: Entry[], next: string | null}} */
      const { entries, next } = await get(`hulse/peek/${path}`, both, { ...query, count: String(PAGE_ENTRIES) });
      /** @type {Map<unknown, Decoder>} */
      const decoders = new Map();
      for (const { schemaVersion: version } of entries) {
        if (typeof version === "number" && !decoders.has(version)) decoders.set(version, await decoderOf(topic, version, both));
      }
      both.throwIfAborted();
      const hadFocus = footer.contains(document.activeElement);
      fill(rows, entries.length === 0 ? note("There are no messages here.") : entries.flatMap((entry) => entryRows(entry, decoders.get(entry.schemaVersion))));
      fill(footer, next !== null && button("Next entries", () => load(path, { ...query, start: next })));
      if (hadFocus) rows.querySelector("summary")?.focus();
    } catch (error) {
      if (both.aborted) return;
      fill(rows, failure(error));
      fill(footer);
    }
  };
  const peek = () => {
    const chosen = parseTopic(partition.value);
    if (subscription !== undefined) return load(subscriptionPath(chosen, subscription), {});
    return load(chosen.fullPath, { backward: order.value, ...(from.value ? { start: from.value } : {}) });
  };
  return section(subscription === undefined ? "Messages" : "Unacknowledged messages",
    h("form", { class: "controls", submit: submitting(peek) }, partitions > 0 && partition, subscription === undefined && [order, from], h("button", {}, "Peek")),
    rows, footer);
}
