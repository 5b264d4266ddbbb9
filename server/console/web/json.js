// JSON without loss: objects are Maps, and numbers keep their digits.

import { fromHex, toHex } from "./bytes.js";

const DEPTH_MAX = 200;
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s,:[\]{}"]+/g;

/** A number or another word, as it was written. */
export class Raw {
  /** @param {string} text */
  constructor(text) {
    this.text = text;
  }
}

/**
 * @param {string} text
 * @returns {unknown}
 */
export function parse(text) {
  // After this check, separators can be ignored.
  JSON.parse(text);
  const tokens = text.match(TOKEN) ?? [];
  let at = 0;
  /** @type {(depth: number) => unknown} */
  const value = (depth) => {
    if (depth > DEPTH_MAX) throw new Error(`The JSON is nested more than ${DEPTH_MAX} levels deep.`);
    const token = tokens[at++];
    if (token !== "[" && token !== "{") return /^[-\d]/.test(token) ? new Raw(token) : JSON.parse(token);
    const [list, object] = [/** @type {unknown[]} */ ([]), new Map()];
    while (tokens[at] !== "]" && tokens[at] !== "}") {
      if (token === "[") list.push(value(depth + 1));
      else object.set(value(depth), value(depth + 1));
    }
    at++;
    return token === "[" ? list : object;
  };
  return value(0);
}

/**
 * Writes a decoded value. Bytes become `"0x…"`.
 * @param {unknown} value
 * @param {boolean} isPretty
 * @param {string} indent
 * @returns {string}
 */
export function stringify(value, isPretty, indent = "") {
  if (value instanceof Raw) return value.text;
  if (value instanceof Uint8Array) return `"0x${toHex(value)}"`;
  if (typeof value === "string") return JSON.stringify(value);
  if (!(value instanceof Map || Array.isArray(value))) return String(value);
  const inner = `${indent}  `;
  const [[open, close], items] = value instanceof Map
    ? ["{}", [...value].map(([name, item]) => `${JSON.stringify(name)}: ${stringify(item, isPretty, inner)}`)]
    : ["[]", value.map((item) => stringify(item, isPretty, inner))];
  if (!isPretty || items.length === 0) return `${open}${items.join(", ")}${close}`;
  return `${open}\n${inner}${items.join(`,\n${inner}`)}\n${indent}${close}`;
}

/**
 * Indents text that is a JSON object or array.
 * @param {string} text
 */
export function prettyOrPlain(text) {
  try {
    return /^\s*[[{]/.test(text) ? stringify(parse(text), true) : text;
  } catch {
    return text;
  }
}

/**
 * @param {string} expected
 * @param {unknown} value
 */
export function mismatch(expected, value) {
  return new Error(`Expected ${expected}, not ${stringify(value, false).slice(0, 60)}.`);
}

/**
 * The integer that `5`, `5.0` or `5e2` stands for. `Number` would round those above 2^53.
 * @param {string} text
 */
function wholeNumber(text) {
  const [, whole, fraction = "", exponent = "0"] = /^(-?\d+)(?:\.(\d+))?(?:e([-+]?\d{1,3}))?$/i.exec(text) ?? [];
  if (!whole) return undefined;
  const shift = Number(exponent) - fraction.length;
  const [digits, scale] = [BigInt(whole + fraction), 10n ** BigInt(Math.abs(shift))];
  if (shift >= 0) return digits * scale;
  return digits % scale === 0n ? digits / scale : undefined;
}

/**
 * @param {unknown} value
 * @param {number} bits
 * @param {boolean} isSigned
 */
export function asInteger(value, bits, isSigned = true) {
  const integer = value instanceof Raw ? wholeNumber(value.text) : undefined;
  if (integer === undefined || integer !== (isSigned ? BigInt.asIntN : BigInt.asUintN)(bits, integer)) {
    throw mismatch(`${isSigned ? "an" : "an unsigned"} integer of ${bits} bits`, value);
  }
  return integer;
}

/** @param {unknown} value */
export function asNumber(value) {
  if (value instanceof Raw) return Number(value.text);
  throw mismatch("a number", value);
}

/** @param {unknown} value */
export function asBoolean(value) {
  if (typeof value === "boolean") return value;
  throw mismatch("true or false", value);
}

/** @param {unknown} value */
export function asString(value) {
  if (typeof value === "string") return value;
  throw mismatch("a string", value);
}

/** @param {unknown} value */
export function asBytes(value) {
  if (typeof value === "string" && value.startsWith("0x")) return fromHex(value.slice(2));
  throw mismatch('bytes as "0x…"', value);
}

/**
 * @param {unknown} value
 * @returns {unknown[]}
 */
export function asList(value) {
  if (Array.isArray(value)) return value;
  throw mismatch("an array", value);
}

/**
 * @param {unknown} value
 * @returns {Map<string, unknown>}
 */
export function asObject(value) {
  if (value instanceof Map) return value;
  throw mismatch("an object", value);
}

/**
 * Names the field in an error of `work`.
 * @template T
 * @param {string} name
 * @param {() => T} work
 */
export function inField(name, work) {
  try {
    return work();
  } catch (cause) {
    throw new Error(`${name}: ${cause instanceof Error ? cause.message : cause}`, { cause });
  }
}

/**
 * Parses an Avro definition, which may have comments.
 * @param {string} text
 * @returns {unknown}
 */
export function parseDefinition(text) {
  return parse(text.replace(/("(?:[^"\\]|\\.)*")|\/\/[^\r\n]*|\/\*[^]*?\*\//g, (_, string) => string ?? " "));
}
