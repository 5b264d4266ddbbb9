// Rebuilds the bytes of a recorded frame, and takes its entry apart.

import { Reader, concat, textOrBytes, varint, written } from "./bytes.js";
import { Raw } from "./json.js";
import { decode, encode } from "./protobuf.js";

/** @typedef {Map<string, import("./protobuf.js").MessageType>} Protocol The message types of Pulsar's protocol. */
/** @typedef {{name: string, bytes: Uint8Array, meaning?: string, fields?: unknown, isBad?: boolean}} Part */

const [CHECKSUM_MAGIC, BROKER_METADATA_MAGIC] = [0x0e01, 0x0e02];
const BATCH_MESSAGES_MAX = 100;

const CRC_TABLE = Int32Array.from({ length: 256 }, (_, value) => {
  for (let bit = 0; bit < 8; bit++) value = (value >>> 1) ^ (value & 1 ? 0x82f63b78 : 0);
  return value;
});

/** @param {Uint8Array} bytes */
function crc32c(bytes) {
  return ~bytes.reduce((crc, byte) => (crc >>> 8) ^ CRC_TABLE[(crc ^ byte) & 255], -1) >>> 0;
}

/** @param {number} value */
function uint32(value) {
  return written(4, (view) => view.setUint32(0, value));
}

/**
 * @param {Protocol} protocol
 * @param {string} name
 */
function typeOf(protocol, name) {
  return protocol.get(`pulsar.proto.${name}`) ?? new Map();
}

/**
 * The sizes and the command with which a frame starts.
 * @param {Protocol} protocol
 * @param {string} command
 * @param {Map<string, unknown>} fields
 * @param {number} entryBytes
 * @returns {Part[]}
 */
export function commandParts(protocol, command, fields, entryBytes) {
  const base = typeOf(protocol, "BaseCommand");
  // A command's body is the field with the number of its type.
  const number = [...(base.get(1)?.symbols ?? [])].find(([, name]) => name === command)?.[0] ?? 0;
  const body = base.get(number);
  if (!body) throw new Error(`The protocol has no command ${command}.`);
  const bytes = concat([Uint8Array.of(8), varint(BigInt(number)), encode(base, new Map([[body.name, fields]]), true)]);
  const total = 4 + bytes.length + entryBytes;
  return [
    { name: "Frame size", bytes: uint32(total), meaning: String(total) },
    { name: "Command size", bytes: uint32(bytes.length), meaning: String(bytes.length) },
    { name: "Command", bytes, meaning: command, fields },
  ];
}

/**
 * The messages of a batch that is neither compressed nor encrypted.
 * @param {Protocol} protocol
 * @param {Uint8Array} payload
 * @param {number} count
 */
function batchOf(protocol, payload, count) {
  const [reader, messages] = [new Reader(payload), /** @type {unknown[]} */ ([])];
  while (messages.length < Math.min(count, BATCH_MESSAGES_MAX)) {
    const metadata = decode(typeOf(protocol, "SingleMessageMetadata"), reader.take(reader.view(4).getUint32(0)));
    messages.push(metadata.set("payload", textOrBytes(reader.take(metadata.get("payload_size") ?? 0))));
  }
  return count > messages.length ? [...messages, new Raw(`… ${count - messages.length} more`)] : messages;
}

/**
 * The sections of an entry. What follows damage is one last part.
 * @param {Protocol} protocol
 * @param {Uint8Array} entry
 */
export function entryParts(protocol, entry) {
  const reader = new Reader(entry);
  /** @type {Part[]} */
  const parts = [];
  let rest = entry;
  /** @type {(name: string, more: Partial<Part>) => void} Adds what has been read since the last part. */
  const add = (name, more) => {
    parts.push({ name, bytes: rest.subarray(0, rest.length - reader.rest.length), ...more });
    rest = reader.rest;
  };
  const hasMagic = (/** @type {number} */ magic) => rest[0] * 256 + rest[1] === magic && reader.take(2);
  const sized = (/** @type {string} */ type) => decode(typeOf(protocol, type), reader.take(reader.view(4).getUint32(0)));
  try {
    if (hasMagic(BROKER_METADATA_MAGIC)) add("Magic, size and broker metadata", { fields: sized("BrokerEntryMetadata") });
    if (hasMagic(CHECKSUM_MAGIC)) {
      const [stated, computed] = [reader.view(4).getUint32(0), crc32c(reader.rest)];
      const meaning = stated === computed ? "valid" : `invalid: the bytes have ${computed.toString(16).padStart(8, "0")}`;
      add("Magic and CRC32C", { meaning, isBad: stated !== computed });
    }
    const metadata = sized("MessageMetadata");
    add("Size and metadata", { fields: metadata });
    const [payload, compression] = [reader.take(rest.length), metadata.get("compression") ?? "NONE"];
    const count = metadata.get("num_messages_in_batch");
    if (metadata.has("encryption_keys")) add("Payload", { meaning: "encrypted" });
    else if (compression !== "NONE") add("Payload", { meaning: `compressed with ${compression}` });
    else if (count === undefined) add("Payload", {});
    else add("Payload", { meaning: `a batch of ${count}`, fields: batchOf(protocol, payload, Number(count)) });
  } catch (error) {
    parts.push({ name: "Unreadable", bytes: rest, meaning: error instanceof Error ? error.message : "", isBad: true });
  }
  return parts;
}
