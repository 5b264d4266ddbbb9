// Bytes: conversions, a bounds-checked reader, and a hex dump.

import { button, fill, h } from "./dom.js";
import { size } from "./format.js";

/** A hex dump grows by this many bytes at a time. */
const DUMP_BYTES = 1024;
/** Limits on one decoded value, so that no payload can hang the page. */
const [VALUES_MAX, DEPTH_MAX] = [200_000, 64];

/** @param {string} text */
export function utf8(text) {
  return new TextEncoder().encode(text);
}

/**
 * Throws if the bytes are not valid.
 * @param {Uint8Array} bytes
 * @param {string} encoding
 */
export function toText(bytes, encoding = "utf-8") {
  return new TextDecoder(encoding, { fatal: true }).decode(bytes);
}

/**
 * The text if the bytes are printable UTF-8.
 * @param {Uint8Array} bytes
 */
export function textOrBytes(bytes) {
  const text = new TextDecoder().decode(bytes);
  return /[^\P{Cc}\t\r\n]|\ufffd/u.test(text) ? bytes : text;
}

/** @param {Uint8Array} bytes */
export function toBase64(bytes) {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

/** @param {string} text */
export function fromBase64(text) {
  const binary = atob(text);
  return new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index));
}

/**
 * @param {Uint8Array} bytes
 * @param {string} separator
 */
export function toHex(bytes, separator = "") {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(separator);
}

/** @param {string} text */
export function fromHex(text) {
  if (text.length % 2 !== 0 || /[^0-9a-f]/i.test(text)) throw new Error("Expected pairs of hex digits.");
  return new Uint8Array(text.length / 2).map((_, index) => parseInt(text.slice(2 * index, 2 * index + 2), 16));
}

/** @param {Uint8Array[]} parts */
export function concat(parts) {
  const all = new Uint8Array(parts.reduce((length, part) => length + part.length, 0));
  parts.reduce((at, part) => (all.set(part, at), at + part.length), 0);
  return all;
}

/**
 * @param {number} length
 * @param {(view: DataView) => void} write
 */
export function written(length, write) {
  const bytes = new Uint8Array(length);
  write(new DataView(bytes.buffer));
  return bytes;
}

/** @param {bigint} value Negative values take 64 bits. */
export function varint(value) {
  const bytes = [];
  for (value = BigInt.asUintN(64, value); value > 127n; value >>= 7n) bytes.push(Number(value & 127n) | 128);
  return Uint8Array.from([...bytes, Number(value)]);
}

/** @param {bigint} value */
export function zigzag(value) {
  return varint((value << 1n) ^ (value >> 63n));
}

/**
 * The shortest number that is the same 32-bit float.
 * @param {number} value
 */
export function shortFloat(value) {
  return [6, 7, 8].map((digits) => Number(value.toPrecision(digits))).find((short) => Math.fround(short) === value) ?? value;
}

/** Counts the values of one message while it is decoded or encoded. */
export class Budget {
  #values = 0;

  /** @param {number} depth */
  spend(depth) {
    if (depth > DEPTH_MAX) throw new Error(`The value is nested more than ${DEPTH_MAX} levels deep.`);
    if (++this.#values > VALUES_MAX) throw new Error(`The value has more than ${VALUES_MAX} parts.`);
  }
}

export class Reader {
  #bytes;
  #at = 0;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.#bytes = bytes;
  }

  get rest() {
    return this.#bytes.subarray(this.#at);
  }

  get isDone() {
    return this.#at === this.#bytes.length;
  }

  /** @param {number | bigint} length */
  take(length) {
    if (length < 0 || length > this.#bytes.length - this.#at) throw new Error("The bytes end within a value.");
    return this.#bytes.subarray(this.#at, (this.#at += Number(length)));
  }

  /** @param {number} length */
  view(length) {
    const { buffer, byteOffset } = this.take(length);
    return new DataView(buffer, byteOffset, length);
  }

  varint() {
    for (let [value, shift] = [0n, 0n]; shift < 70n; shift += 7n) {
      const [byte] = this.take(1);
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return BigInt.asUintN(64, value);
    }
    throw new Error("A variable-length integer has more than ten bytes.");
  }

  zigzag() {
    const value = this.varint();
    return (value >> 1n) ^ -(value & 1n);
  }

  /** Throws unless everything has been read. */
  finish() {
    if (!this.isDone) throw new Error(`${this.rest.length} bytes follow the value.`);
  }
}

/**
 * @param {Uint8Array} bytes
 * @param {number} offset That of the first byte.
 */
export function hexDump(bytes, offset = 0) {
  const lines = h("pre", { class: "dump" });
  let shown = 0;
  const showMore = () => {
    const end = Math.min(bytes.length, shown + DUMP_BYTES);
    for (; shown < end; shown += 16) {
      const row = bytes.subarray(shown, shown + 16);
      const text = String.fromCharCode(...row.map((byte) => (byte >= 32 && byte < 127 ? byte : 46)));
      lines.append(`${(offset + shown).toString(16).padStart(6, "0")}  ${toHex(row, " ").padEnd(47)}  ${text}\n`);
    }
    more.hidden = shown >= bytes.length;
    fill(more, !more.hidden && `${size(bytes.length - shown)} more`);
  };
  const more = button("", showMore);
  showMore();
  return h("div", {}, lines, more);
}

/**
 * A text file in UTF-8. A redirection in Windows PowerShell writes UTF-16.
 * @param {File} file
 */
export async function asUtf8(file) {
  const [first, second] = new Uint8Array(await file.slice(0, 2).arrayBuffer());
  const encoding = first === 0xff && second === 0xfe ? "utf-16le" : first === 0xfe && second === 0xff ? "utf-16be" : undefined;
  if (!encoding) return file;
  const converted = file.stream().pipeThrough(new TextDecoderStream(encoding)).pipeThrough(new TextEncoderStream());
  return new File([await new Response(converted).blob()], file.name);
}
