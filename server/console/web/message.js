// One peeked message, decoded by its schema version, as a row that unfolds.

import { get } from "./api.js";
import { fromBase64, hexDump, textOrBytes } from "./bytes.js";
import { badge, definitions, h, reasonOf } from "./dom.js";
import { size, time } from "./format.js";
import { Raw, prettyOrPlain, stringify } from "./json.js";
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

const PREVIEW_CHARACTERS = 200;

/**
 * Fetches a schema version. If that fails, so does decoding.
 * @param {import("./names.js").Topic} topic
 * @param {number} version
 * @param {AbortSignal} signal
 * @returns {Promise<Decoder>}
 */
export function decoderOf(topic, version, signal) {
  return get(`admin/v2/schemas/${topic.path}/schema/${version}`, signal).then(
    (schema) => ({ label: `${schema.type}, version ${version}`, codec: codecOf(schema) }),
    (error) => ({ label: `schema version ${version}`, codec: { decode() { throw error; } } }));
}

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
export function contentOf(entry, index, decoder) {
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
 * @param {number} index -1 stands for the entry's error.
 * @param {Decoder | undefined} decoder
 * @param {string} id
 * @param {string} [label] Where it is stored.
 */
export function messageRow(entry, index, decoder, id, label) {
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
