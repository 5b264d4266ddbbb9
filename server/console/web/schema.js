// Decodes and encodes payloads by Pulsar's schema types.

import { avroCodec } from "./avro.js";
import { Reader, shortFloat, textOrBytes, toText, utf8, written } from "./bytes.js";
import { time } from "./format.js";
import { asBoolean, asInteger, asNumber, asObject, parse, parseDefinition, stringify } from "./json.js";
import { nativeCodec, parsingInfoCodec } from "./protobuf-schemas.js";

/** @typedef {{type: string, data: string, properties: Record<string, string>, version?: number}} Schema */
/**
 * @typedef {object} Codec Both functions throw on invalid input.
 * @property {(payload: Uint8Array, key: Uint8Array | null) => unknown} decode `key` is the message's binary key.
 * @property {(text: string) => Uint8Array} [encode]
 */

/**
 * A big-endian value of a fixed length.
 * @param {number} length
 * @param {(view: DataView) => unknown} read
 * @param {(view: DataView, value: unknown) => void} [write]
 * @returns {Codec}
 */
function fixed(length, read, write) {
  return {
    decode(bytes) {
      if (bytes.length !== length) throw new Error(`It has ${bytes.length} bytes, not ${length}.`);
      return read(new Reader(bytes).view(length));
    },
    encode: write && ((text) => written(length, (view) => write(view, parse(text)))),
  };
}

/** @param {bigint} nanos */
function fraction(nanos) {
  return `.${String(nanos).padStart(9, "0")}`.replace(/\.?0*$/, "");
}

/** @param {bigint} days */
function localDate(days) {
  return time(days * 86_400_000n).split("T")[0];
}

/** @param {bigint} nanos */
function localTime(nanos) {
  return time(nanos / 1_000_000n).slice(11, 19) + fraction(nanos % 1_000_000_000n);
}

const PRIMITIVES = new Map([
  ["BOOLEAN", fixed(1, (view) => view.getInt8(0) !== 0, (view, value) => view.setInt8(0, Number(asBoolean(value))))],
  ["INT8", fixed(1, (view) => view.getInt8(0), (view, value) => view.setInt8(0, Number(asInteger(value, 8))))],
  ["INT16", fixed(2, (view) => view.getInt16(0), (view, value) => view.setInt16(0, Number(asInteger(value, 16))))],
  ["INT32", fixed(4, (view) => view.getInt32(0), (view, value) => view.setInt32(0, Number(asInteger(value, 32))))],
  ["INT64", fixed(8, (view) => view.getBigInt64(0), (view, value) => view.setBigInt64(0, asInteger(value, 64)))],
  ["FLOAT", fixed(4, (view) => shortFloat(view.getFloat32(0)), (view, value) => view.setFloat32(0, asNumber(value)))],
  ["DOUBLE", fixed(8, (view) => view.getFloat64(0), (view, value) => view.setFloat64(0, asNumber(value)))],
  ["DATE", fixed(8, (view) => time(view.getBigInt64(0)))],
  ["TIMESTAMP", fixed(8, (view) => time(view.getBigInt64(0)))],
  ["TIME", fixed(8, (view) => time(view.getBigInt64(0)).replace("1970-01-01T", ""))],
  ["INSTANT", fixed(12, (view) => time(view.getBigInt64(0) * 1000n).replace(".000Z", `${fraction(BigInt(view.getInt32(8)))}Z`))],
  ["LOCAL_DATE", fixed(8, (view) => localDate(view.getBigInt64(0)))],
  ["LOCAL_TIME", fixed(8, (view) => localTime(view.getBigInt64(0)))],
  ["LOCAL_DATE_TIME", fixed(16, (view) => `${localDate(view.getBigInt64(0))}T${localTime(view.getBigInt64(8))}`)],
]);

/**
 * @param {string} charset Java's name.
 * @returns {Codec}
 */
function stringCodec(charset) {
  // Without a byte order mark, UTF-16 is big-endian in Java and little-endian in a browser.
  const encodingOf = (/** @type {Uint8Array} */ bytes) => (charset === "UTF-16" && !(bytes[0] === 0xff && bytes[1] === 0xfe) ? "utf-16be" : charset);
  return { decode: (bytes) => toText(bytes, encodingOf(bytes)), encode: charset === "UTF-8" ? utf8 : undefined };
}

/**
 * @param {Schema} schema
 * @returns {Codec}
 */
function keyValueCodec({ data, properties }) {
  const definitions = asObject(parseDefinition(data));
  const [keyCodec, valueCodec] = ["key", "value"].map((part) => codecOf({
    type: properties[`${part}.schema.type`] ?? "BYTES",
    data: stringify(definitions.get(part), false),
    properties: JSON.parse(properties[`${part}.schema.properties`] ?? "{}"),
  }));
  const pair = (/** @type {Uint8Array | null} */ key, /** @type {Uint8Array | null} */ value) =>
    new Map([["key", key && keyCodec.decode(key, null)], ["value", value && valueCodec.decode(value, null)]]);
  if (properties["kv.encoding.type"] === "SEPARATED") return { decode: (payload, key) => pair(key, payload) };
  return {
    decode(payload) {
      const reader = new Reader(payload);
      const part = () => {
        const length = reader.view(4).getInt32(0);
        return length === -1 ? null : reader.take(length);
      };
      const value = pair(part(), part());
      reader.finish();
      return value;
    },
  };
}

/**
 * @param {Schema} schema
 * @returns {Codec}
 */
function compile(schema) {
  switch (schema.type) {
    case "STRING": return stringCodec(schema.properties.__charset ?? "UTF-8");
    case "JSON": return { decode: (bytes) => parse(toText(bytes)), encode: (text) => (JSON.parse(text), utf8(text)) };
    case "AVRO": return avroCodec(schema.data);
    case "PROTOBUF": return parsingInfoCodec(schema.properties.__PARSING_INFO__);
    case "PROTOBUF_NATIVE": return nativeCodec(schema.data);
    case "KEY_VALUE": return keyValueCodec(schema);
    default: return PRIMITIVES.get(schema.type) ?? { decode: textOrBytes, encode: utf8 };
  }
}

/**
 * If the schema is invalid, decoding reports why.
 * @param {Schema} schema
 * @returns {Codec}
 */
export function codecOf(schema) {
  try {
    return compile(schema);
  } catch (error) {
    return { decode() { throw error; } };
  }
}
