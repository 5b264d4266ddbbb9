// Reads recordings, in the format of `wire/transcript`.

import { fromHex } from "./bytes.js";
import { Raw } from "./json.js";

/** @typedef {{sender: string, command: string}} Kind `sender` is `C`, `B`, or empty if the connection opened or closed. */

/** Bounds the memory of an index. */
export const EVENTS_MAX = 2_000_000;
/** Enough of a line for its time, connection and command. */
const HEAD_BYTES = 96;
const HEAD = /^\s*(\d+) +(\d+) +(?:([CB]) ([A-Z_]+)|([CB])! |(opened|closed by client|closed by broker)\s*$)/;
const DEPTH_MAX = 16;
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[=[\]{}]|[^\s=[\]{}"]+|"/g;
export const INVALID = "invalid bytes";

/** Where each event of a file is. The lines themselves are read when they are shown. */
export class Index {
  /** @type {Record<"line" | "start" | "end" | "millis" | "connection", number[]>} One column per property, to save memory. */
  events = { line: [], start: [], end: [], millis: [], connection: [] };
  /** @type {Kind[]} */
  kinds = [];
  /** @type {number[]} The first few lines that are not events, comments or empty. */
  unreadable = [];
  unreadableCount = 0;
  isTruncated = false;
  /** @type {Map<string, Kind>} */
  #distinct = new Map();
  #file;

  /** @param {Blob} file */
  constructor(file) {
    this.#file = file;
  }

  get commands() {
    return [...new Set([...this.#distinct.values()].map(({ command }) => command))].sort();
  }

  /**
   * @param {AbortSignal} signal
   * @param {(share: number) => void} progress
   */
  async read(signal, progress) {
    const [reader, decoder] = [this.#file.stream().getReader(), new TextDecoder()];
    let [offset, start, line, head] = [0, 0, 1, ""];
    for (let chunk; !this.isTruncated && (chunk = (await reader.read()).value); offset += chunk.length) {
      signal.throwIfAborted();
      for (let at = 0; at < chunk.length; ) {
        const newline = chunk.indexOf(10, at);
        const end = newline < 0 ? chunk.length : newline;
        if (head.length < HEAD_BYTES) head += decoder.decode(chunk.subarray(at, Math.min(end, at + HEAD_BYTES)));
        if (newline < 0) break;
        this.#add(head, line++, start, offset + end);
        [at, start, head] = [end + 1, offset + end + 1, ""];
      }
      progress(offset / this.#file.size);
    }
    this.#add(head, line, start, offset);
    await reader.cancel();
  }

  /**
   * @param {string} head
   * @param {number} line
   * @param {number} start
   * @param {number} end
   */
  #add(head, line, start, end) {
    const match = HEAD.exec(head);
    if (!match) {
      if (!/^\s*(#|$)/.test(head) && this.unreadableCount++ < 5) this.unreadable.push(line);
      return;
    }
    if ((this.isTruncated ||= this.kinds.length === EVENTS_MAX)) return;
    const [, millis, connection, sender, command, invalidSender, event] = match;
    const kind = { sender: sender ?? invalidSender ?? "", command: command ?? event ?? INVALID };
    const key = kind.sender + kind.command;
    if (!this.#distinct.has(key)) this.#distinct.set(key, kind);
    this.kinds.push(this.#distinct.get(key) ?? kind);
    this.events.line.push(line);
    this.events.start.push(start);
    this.events.end.push(end);
    this.events.millis.push(Number(millis));
    this.events.connection.push(Number(connection));
  }

  /**
   * @param {number} event
   * @param {number} bytesMax
   */
  text(event, bytesMax) {
    const [start, end] = [this.events.start[event], this.events.end[event]];
    return this.#file.slice(start, Math.min(end, start + bytesMax)).text();
  }
}

/**
 * What follows the time, connection, sender and command of a line.
 * @param {string} line
 */
export function tailOf(line) {
  return line.slice(HEAD.exec(line)?.[0].length).trim();
}

/**
 * Parses `a=1 b="text" c={d=2} e=[1 2]`, and the entry after a `+`.
 * @param {string} text
 */
export function parseFields(text) {
  const tokens = text.match(TOKEN) ?? [];
  let at = 0;
  const expected = (/** @type {string} */ what) => new Error(`Expected ${what} at '${(tokens[at - 1] ?? "the end").slice(0, 40)}'.`);
  /** @type {(depth: number) => unknown} */
  const value = (depth) => {
    const token = tokens[at++];
    if (depth > DEPTH_MAX) throw expected("fewer brackets");
    if (token === undefined || "=]}".includes(token)) throw expected("a value");
    if (token.startsWith('"')) return JSON.parse(token);
    if (token !== "[" && token !== "{") return new Raw(token);
    const list = [];
    while (token === "[" && tokens[at] !== "]") list.push(value(depth + 1));
    const result = token === "[" ? list : group(depth + 1, "}");
    if (tokens[at++] === undefined) throw expected("a closing bracket");
    return result;
  };
  /** @type {(depth: number, end: string) => Map<string, unknown>} */
  const group = (depth, end) => {
    const fields = new Map();
    while (at < tokens.length && tokens[at] !== end) {
      const name = tokens[at++];
      if (tokens[at++] !== "=") throw expected("NAME=VALUE");
      fields.set(name, value(depth));
    }
    return fields;
  };
  const fields = group(0, "+");
  return { fields, entry: at < tokens.length ? fromHex(tokens.slice(at + 1).join(" ")) : undefined };
}
