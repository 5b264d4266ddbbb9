// Avro's binary encoding. In JSON a union is just its value, but may be given with the name of its branch.

import { Budget, Reader, concat, shortFloat, toHex, toText, utf8, written, zigzag } from "./bytes.js";
import { time } from "./format.js";
import { Raw, asBoolean, asBytes, asInteger, asList, asNumber, asObject, asString, inField, mismatch, parse, parseDefinition } from "./json.js";

/**
 * @typedef {object} Type
 * @property {string} kind
 * @property {string} [name] The full name of a record, enum or fixed.
 * @property {Type[]} types The branches of a union, or the item of an array or map.
 * @property {{name: string, type: Type, fallback: unknown}[]} fields
 * @property {string[]} symbols
 * @property {number} size Of a fixed.
 * @property {unknown} logical
 * @property {number} scale Of a decimal.
 */

const PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
/** Larger decimals stay bytes. */
const [DECIMAL_BYTES_MAX, SCALE_MAX] = [64, 200];

/**
 * @param {unknown} schema
 * @param {string} namespace
 * @param {Map<string, Type>} named
 * @returns {Type}
 */
function compile(schema, namespace, named) {
  /** @type {Type} */
  const type = { kind: "union", types: [], fields: [], symbols: [], size: 0, logical: undefined, scale: 0 };
  if (Array.isArray(schema)) return { ...type, types: schema.map((branch) => compile(branch, namespace, named)) };
  if (typeof schema === "string") {
    const found = PRIMITIVES.includes(schema) ? { ...type, kind: schema } : (named.get(`${namespace}.${schema}`) ?? named.get(schema));
    if (!found) throw new Error(`The schema does not define the type ${schema}.`);
    return found;
  }
  const object = asObject(schema);
  const kind = object.get("type");
  type.logical = object.get("logicalType");
  type.scale = type.logical === "decimal" && object.has("scale") ? asNumber(object.get("scale")) : 0;
  if (kind === "array" || kind === "map") {
    return { ...type, kind, types: [compile(object.get(kind === "array" ? "items" : "values"), namespace, named)] };
  }
  if (kind !== "record" && kind !== "error" && kind !== "enum" && kind !== "fixed") {
    return typeof kind === "string" && PRIMITIVES.includes(kind) ? { ...type, kind } : compile(kind, namespace, named);
  }
  const [name, space] = [asString(object.get("name")), object.get("namespace") ?? namespace];
  const fullName = name.includes(".") || !space ? name : `${space}.${name}`;
  // Before its fields, which may refer to it.
  named.set(fullName, type);
  type.name = fullName;
  type.kind = kind === "error" ? "record" : kind;
  if (kind === "enum") type.symbols = asList(object.get("symbols")).map(asString);
  else if (kind === "fixed") type.size = Number(asInteger(object.get("size"), 32));
  else {
    const inner = fullName.slice(0, Math.max(0, fullName.lastIndexOf(".")));
    type.fields = asList(object.get("fields")).map(asObject).map((field) =>
      ({ name: asString(field.get("name")), type: compile(field.get("type"), inner, named), fallback: field.get("default") }));
  }
  return type;
}

/**
 * @template T
 * @param {T[]} choices
 * @param {Reader} reader
 */
function choose(choices, reader) {
  const index = reader.zigzag();
  if (index < 0 || index >= choices.length) throw new Error(`The index ${index} is not in the schema.`);
  return choices[Number(index)];
}

/**
 * @param {Type} type
 * @param {bigint} value
 */
function logicalInteger({ logical }, value) {
  if (logical === "date") return time(value * 86_400_000n).split("T")[0];
  if (logical === "timestamp-millis") return time(value);
  if (logical !== "timestamp-micros") return value;
  const micros = ((value % 1000n) + 1000n) % 1000n;
  const text = time((value - micros) / 1000n);
  return text.endsWith("Z") ? text.replace("Z", `${String(micros).padStart(3, "0")}Z`) : value;
}

/**
 * @param {Type} type
 * @param {Uint8Array} bytes
 */
function logicalBytes({ logical, scale }, bytes) {
  if (logical !== "decimal" || bytes.length === 0 || bytes.length > DECIMAL_BYTES_MAX || !(scale >= 0 && scale <= SCALE_MAX)) return bytes;
  const value = BigInt.asIntN(8 * bytes.length, BigInt(`0x${toHex(bytes)}`));
  const digits = String(value < 0 ? -value : value).padStart(scale + 1, "0");
  const point = digits.length - scale;
  return new Raw(`${value < 0 ? "-" : ""}${digits.slice(0, point)}${scale > 0 ? "." : ""}${digits.slice(point)}`);
}

/**
 * @param {Type} type
 * @param {Reader} reader
 * @param {Budget} budget
 * @param {number} depth
 * @returns {unknown}
 */
function read(type, reader, budget, depth) {
  budget.spend(depth);
  const inner = (/** @type {Type} */ one) => read(one, reader, budget, depth + 1);
  const string = () => toText(reader.take(reader.zigzag()));
  /** @type {<T>(item: () => T) => T[]} */
  const blocks = (item) => {
    const items = [];
    for (let count; (count = reader.zigzag()) !== 0n; ) {
      // A negative count is followed by the size of its block.
      if (count < 0) reader.zigzag();
      for (let left = count < 0 ? -count : count; left > 0; left--) items.push(item());
    }
    return items;
  };
  switch (type.kind) {
    case "null": return null;
    case "boolean": return reader.take(1)[0] !== 0;
    case "int": case "long": return logicalInteger(type, reader.zigzag());
    case "float": return shortFloat(reader.view(4).getFloat32(0, true));
    case "double": return reader.view(8).getFloat64(0, true);
    case "string": return string();
    case "bytes": return logicalBytes(type, reader.take(reader.zigzag()));
    case "fixed": return logicalBytes(type, reader.take(type.size));
    case "enum": return choose(type.symbols, reader);
    case "union": return inner(choose(type.types, reader));
    case "array": return blocks(() => inner(type.types[0]));
    case "map": return new Map(blocks(() => [string(), inner(type.types[0])]));
    default: return new Map(type.fields.map((field) => [field.name, inner(field.type)]));
  }
}

/**
 * Reads what `logicalInteger` writes, or a plain integer.
 * @param {Type} type
 * @param {unknown} value
 */
function integerOf({ kind, logical }, value) {
  const unit = new Map([["date", 86_400_000_000n], ["timestamp-millis", 1000n], ["timestamp-micros", 1n]]).get(String(logical));
  if (!unit || typeof value !== "string") return asInteger(value, kind === "int" ? 32 : 64);
  const [, date, clock = "00:00:00", fraction = ""] = /^(\d{4}-\d\d-\d\d)(?:T(\d\d:\d\d:\d\d)(?:\.(\d{1,6}))?Z)?$/.exec(value) ?? [];
  const millis = Date.parse(`${date}T${clock}Z`);
  const micros = time(millis).startsWith(date) ? BigInt(millis) * 1000n + BigInt(fraction.padEnd(6, "0")) : undefined;
  if (micros === undefined || micros % unit !== 0n) throw mismatch(`a ${logical} in ISO 8601 and UTC`, value);
  return micros / unit;
}

/**
 * Reads what `logicalBytes` writes.
 * @param {Type} type
 * @param {unknown} value
 */
function bytesOf({ kind, logical, scale, size }, value) {
  if (logical !== "decimal" || !(value instanceof Raw)) return asBytes(value);
  const [, whole, fraction = ""] = /^(-?\d+)(?:\.(\d+))?$/.exec(value.text) ?? [];
  if (!whole || fraction.length > scale || scale > SCALE_MAX) throw mismatch(`a decimal with at most ${scale} places`, value);
  const unscaled = BigInt(whole + fraction.padEnd(scale, "0"));
  let length = kind === "fixed" ? Math.min(size, DECIMAL_BYTES_MAX) : 1;
  while (BigInt.asIntN(8 * length, unscaled) !== unscaled) length++;
  return asBytes(`0x${BigInt.asUintN(8 * length, unscaled).toString(16).padStart(2 * length, "0")}`);
}

/**
 * @param {Type} type
 * @param {unknown} value
 * @param {Budget} budget
 * @param {number} depth
 * @returns {Uint8Array}
 */
function write(type, value, budget, depth) {
  budget.spend(depth);
  const inner = (/** @type {Type} */ one, /** @type {unknown} */ item) => write(one, item, budget, depth + 1);
  const sized = (/** @type {Uint8Array} */ bytes) => concat([zigzag(BigInt(bytes.length)), bytes]);
  const block = (/** @type {Uint8Array[]} */ items) => concat(items.length > 0 ? [zigzag(BigInt(items.length)), ...items, zigzag(0n)] : [zigzag(0n)]);
  switch (type.kind) {
    case "null":
      if (value !== null) throw mismatch("null", value);
      return new Uint8Array();
    case "boolean": return Uint8Array.of(Number(asBoolean(value)));
    case "int": case "long": return zigzag(integerOf(type, value));
    case "float": return written(4, (view) => view.setFloat32(0, asNumber(value), true));
    case "double": return written(8, (view) => view.setFloat64(0, asNumber(value), true));
    case "string": return sized(utf8(asString(value)));
    case "bytes": return sized(bytesOf(type, value));
    case "fixed": {
      const bytes = bytesOf(type, value);
      if (bytes.length !== type.size) throw mismatch(`${type.size} bytes`, value);
      return bytes;
    }
    case "enum": {
      const index = type.symbols.indexOf(asString(value));
      if (index < 0) throw mismatch(`one of ${type.symbols.join(", ")}`, value);
      return zigzag(BigInt(index));
    }
    case "union": {
      let reason = /** @type {unknown} */ (mismatch("a branch of the union", value));
      // `5.0` is an integer only if the union has no type for fractions.
      const isFraction = value instanceof Raw && /[.e]/i.test(value.text);
      const rank = (/** @type {Type} */ { kind }) => Number(isFraction && (kind === "int" || kind === "long"));
      for (const [index, branch] of [...type.types.entries()].sort(([, a], [, b]) => rank(a) - rank(b))) {
        try {
          return concat([zigzag(BigInt(index)), inner(branch, value)]);
        } catch (error) {
          if (branch.kind !== "null") reason = error;
        }
      }
      // Avro's own JSON: `{"int": 7}`.
      const [label, item] = value instanceof Map && value.size === 1 ? [...value][0] : [];
      const index = type.types.findIndex(({ name, kind }) => [name ?? kind, name?.split(".").pop() ?? kind].includes(label));
      if (index < 0) throw reason;
      return concat([zigzag(BigInt(index)), inner(type.types[index], item)]);
    }
    case "array": return block(asList(value).map((item) => inner(type.types[0], item)));
    case "map": return block([...asObject(value)].map(([name, item]) => concat([sized(utf8(name)), inner(type.types[0], item)])));
    default: {
      const object = asObject(value);
      const unknown = [...object.keys()].find((name) => !type.fields.some((field) => field.name === name));
      if (unknown !== undefined) throw new Error(`The schema has no field ${unknown}.`);
      return concat(type.fields.map(({ name, type: one, fallback }) => {
        if (!object.has(name) && fallback === undefined) throw new Error(`The field ${name} is missing.`);
        return inField(name, () => inner(one, object.has(name) ? object.get(name) : fallback));
      }));
    }
  }
}

/**
 * @param {string} definition
 * @returns {import("./schema.js").Codec}
 */
export function avroCodec(definition) {
  const type = compile(parseDefinition(definition), "", new Map());
  return {
    decode(bytes) {
      const reader = new Reader(bytes);
      const value = read(type, reader, new Budget(), 0);
      reader.finish();
      return value;
    },
    encode: (text) => write(type, parse(text), new Budget(), 0),
  };
}
