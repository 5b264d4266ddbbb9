// The Protocol Buffers encoding, for payloads and for the frames of a recording.

import { Budget, Reader, concat, shortFloat, textOrBytes, toText, utf8, varint, written, zigzag } from "./bytes.js";
import { Raw, asBoolean, asBytes, asInteger, asList, asNumber, asObject, asString, inField, mismatch } from "./json.js";

/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} kind One of `KINDS`.
 * @property {boolean} [isRepeated]
 * @property {MessageType} [message]
 * @property {Map<number, string>} [symbols] Of an enum.
 */
/** @typedef {Map<number, Field>} MessageType The fields by number. */

/** By their numbers in `FieldDescriptorProto`, from 1. */
export const KINDS = [
  "double", "float", "int64", "uint64", "int32", "fixed64", "fixed32", "bool", "string", "group", "message", "bytes", "uint32", "enum",
  "sfixed32", "sfixed64", "sint32", "sint64",
];

const [VARINT, FIXED64, SIZED, FIXED32] = [0, 1, 2, 5];

/** How a field is read if the schema does not have it. */
const UNKNOWN_KINDS = new Map([[VARINT, "int64"], [FIXED64, "fixed64"], [SIZED, "unknown"], [FIXED32, "fixed32"]]);

/** @param {string} kind */
function wireTypeOf(kind) {
  if (["double", "fixed64", "sfixed64"].includes(kind)) return FIXED64;
  if (["float", "fixed32", "sfixed32"].includes(kind)) return FIXED32;
  return ["string", "bytes", "message", "unknown"].includes(kind) ? SIZED : VARINT;
}

/**
 * @param {Field} field
 * @param {Reader} reader
 * @param {Budget} budget
 * @param {number} depth
 */
function read(field, reader, budget, depth) {
  budget.spend(depth);
  switch (field.kind) {
    case "double": return reader.view(8).getFloat64(0, true);
    case "float": return shortFloat(reader.view(4).getFloat32(0, true));
    case "fixed64": return reader.view(8).getBigUint64(0, true);
    case "sfixed64": return reader.view(8).getBigInt64(0, true);
    case "fixed32": return reader.view(4).getUint32(0, true);
    case "sfixed32": return reader.view(4).getInt32(0, true);
    case "uint32": case "uint64": return reader.varint();
    case "sint32": case "sint64": return reader.zigzag();
    case "bool": return reader.varint() !== 0n;
    case "string": return toText(reader.take(reader.varint()));
    case "bytes": return reader.take(reader.varint());
    case "unknown": return textOrBytes(reader.take(reader.varint()));
    case "message": return decode(field.message ?? new Map(), reader.take(reader.varint()), budget, depth + 1);
    default: {
      const value = BigInt.asIntN(field.kind === "int64" ? 64 : 32, reader.varint());
      return field.symbols?.get(Number(value)) ?? value;
    }
  }
}

/**
 * Fields that the type does not have are named by their numbers.
 * @param {MessageType} type
 * @param {Uint8Array} bytes
 * @param {Budget} budget
 * @param {number} depth
 * @returns {Map<string, any>}
 */
export function decode(type, bytes, budget = new Budget(), depth = 0) {
  const [reader, values] = [new Reader(bytes), new Map()];
  while (!reader.isDone) {
    const tag = reader.varint();
    const [number, wireType] = [Number(tag >> 3n), Number(tag & 7n)];
    const unknownKind = UNKNOWN_KINDS.get(wireType);
    if (!unknownKind || number === 0) throw new Error(`Field ${number} with wire type ${wireType} is not supported.`);
    const field = type.get(number) ?? { name: String(number), kind: unknownKind };
    const isPacked = wireType !== wireTypeOf(field.kind);
    if (isPacked && !(field.isRepeated && wireType === SIZED)) throw new Error(`The field ${field.name} is not of the type ${field.kind}.`);
    const present = values.get(field.name);
    const isList = field.isRepeated || (!type.has(number) && present !== undefined);
    const list = Array.isArray(present) ? present : present === undefined ? [] : [present];
    if (isPacked) {
      for (const packed = new Reader(reader.take(reader.varint())); !packed.isDone; ) list.push(read(field, packed, budget, depth));
    } else list.push(read(field, reader, budget, depth));
    values.set(field.name, isList ? list : list.at(-1));
  }
  return values;
}

/**
 * @param {Field} field
 * @param {unknown} value
 * @param {boolean} isTranscript
 */
function write({ kind, message, symbols }, value, isTranscript) {
  const sized = (/** @type {Uint8Array} */ bytes) => concat([varint(BigInt(bytes.length)), bytes]);
  const word = isTranscript && value instanceof Raw ? value.text : undefined;
  const integer = () => asInteger(value, kind.endsWith("64") ? 64 : 32, !/^(uint|fixed)/.test(kind));
  switch (kind) {
    case "double": return written(8, (view) => view.setFloat64(0, asNumber(value), true));
    case "float": return written(4, (view) => view.setFloat32(0, asNumber(value), true));
    case "fixed64": case "sfixed64": return written(8, (view) => view.setBigInt64(0, integer(), true));
    case "fixed32": case "sfixed32": return written(4, (view) => view.setInt32(0, Number(integer()), true));
    case "sint32": case "sint64": return zigzag(integer());
    case "bool": return Uint8Array.of(Number(word === "true" || (word !== "false" && asBoolean(value))));
    case "string": return sized(utf8(asString(value)));
    case "bytes": return sized(isTranscript && word === undefined ? utf8(asString(value)) : asBytes(word ?? value));
    case "message": return sized(encode(message ?? new Map(), value, isTranscript));
    case "group": throw new Error("Groups are not supported.");
    case "enum": {
      if (value instanceof Raw && /^-?\d+$/.test(value.text)) return varint(integer());
      const found = [...(symbols ?? [])].find(([, name]) => name === (word ?? value));
      if (!found) throw mismatch("a value of the enum", value);
      return varint(BigInt(found[0]));
    }
    default: return varint(word === "-1" ? -1n : integer());
  }
}

/**
 * Writes fields in the order of their numbers, and packs none.
 * @param {MessageType} type
 * @param {unknown} value
 * @param {boolean} isTranscript Words are enum values, booleans or hex bytes, quoted bytes are text, and -1 is the largest integer.
 * @returns {Uint8Array}
 */
export function encode(type, value, isTranscript = false) {
  const fields = [...asObject(value)].map(([name, item]) => {
    const found = [...type].find(([, field]) => field.name === name);
    if (!found) throw new Error(`The message has no field ${name}.`);
    return { number: found[0], field: found[1], item };
  });
  return concat(fields.sort((a, b) => a.number - b.number).flatMap(({ number, field, item }) => inField(field.name, () => {
    const tag = varint(BigInt(number * 8 + wireTypeOf(field.kind)));
    return (field.isRepeated ? asList(item) : [item]).flatMap((one) => [tag, write(field, one, isTranscript)]);
  })));
}
