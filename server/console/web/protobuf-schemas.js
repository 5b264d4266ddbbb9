// Message types from a `FileDescriptorSet`, and from Pulsar's two kinds of Protobuf schema.

import { fromBase64 } from "./bytes.js";
import { parse } from "./json.js";
import { KINDS, decode, encode } from "./protobuf.js";

/** @typedef {import("./protobuf.js").MessageType} MessageType */
/** @typedef {import("./protobuf.js").Field} Field */
/** @typedef {Map<string, any>} Descriptor */

const REPEATED = 3n;

/** @type {(name: string, message: MessageType) => Field} */
const list = (name, message) => ({ name, kind: "message", isRepeated: true, message });
/** @type {(name: string) => Field} */
const string = (name) => ({ name, kind: "string" });
/** @type {(name: string) => Field} */
const integer = (name) => ({ name, kind: "int32" });

// The parts of descriptor.proto that are needed.
const FIELD = new Map([[1, string("name")], [3, integer("number")], [4, integer("label")], [5, integer("type")], [6, string("typeName")]]);
const ENUM = new Map([[1, string("name")], [2, list("values", new Map([[1, string("name")], [2, integer("number")]]))]]);
const MESSAGE = new Map([[1, string("name")], [2, list("fields", FIELD)], [4, list("enums", ENUM)]]);
MESSAGE.set(3, list("messages", MESSAGE));
const FILE = new Map([[2, string("name")], [4, list("messages", MESSAGE)], [5, list("enums", ENUM)]]);
const FILE_SET = new Map([[1, list("files", FILE)]]);

/**
 * All message types of a `FileDescriptorSet`, by full name.
 * @param {Uint8Array} bytes
 */
export function messageTypes(bytes) {
  /** @type {Map<string, MessageType>} */
  const messages = new Map();
  /** @type {Map<string, Map<number, string>>} */
  const enums = new Map();
  /** @type {[string, Descriptor][]} */
  const fields = [];
  /** @type {(descriptor: Descriptor, name: string) => Descriptor[]} */
  const all = (descriptor, name) => descriptor.get(name) ?? [];
  /** @type {(scope: string, name: string) => string} */
  const join = (scope, name) => (scope ? `${scope}.${name}` : name);
  /** @type {(parent: Descriptor, scope: string) => void} */
  const collect = (parent, scope) => {
    for (const one of all(parent, "enums")) {
      enums.set(join(scope, one.get("name")), new Map(all(one, "values").map((value) => [Number(value.get("number") ?? 0), value.get("name")])));
    }
    for (const one of all(parent, "messages")) {
      const name = join(scope, one.get("name"));
      messages.set(name, new Map());
      for (const field of all(one, "fields")) fields.push([name, field]);
      collect(one, name);
    }
  };
  for (const file of all(decode(FILE_SET, bytes), "files")) collect(file, file.get("name") ?? "");
  for (const [owner, field] of fields) {
    // Compilers write full names, with a leading dot.
    const typeName = String(field.get("typeName") ?? "").replace(/^\./, "");
    messages.get(owner)?.set(Number(field.get("number")), {
      name: field.get("name"),
      kind: KINDS[Number(field.get("type")) - 1] ?? (enums.has(typeName) ? "enum" : "message"),
      isRepeated: field.get("label") === REPEATED,
      message: messages.get(typeName),
      symbols: enums.get(typeName),
    });
  }
  return messages;
}

/**
 * PROTOBUF_NATIVE: the definition has the descriptors.
 * @param {string} definition
 * @returns {import("./schema.js").Codec}
 */
export function nativeCodec(definition) {
  const { fileDescriptorSet, rootMessageTypeName } = JSON.parse(definition);
  const type = messageTypes(fromBase64(fileDescriptorSet)).get(rootMessageTypeName);
  if (!type) throw new Error(`The schema does not define ${rootMessageTypeName}.`);
  return { decode: (bytes) => decode(type, bytes), encode: (text) => encode(type, parse(text)) };
}

/**
 * PROTOBUF: the definition is an Avro schema, which has no field numbers. The Java client adds
 * those of the top-level fields in a property.
 * @param {string | undefined} parsingInfo
 * @returns {import("./schema.js").Codec}
 */
export function parsingInfoCodec(parsingInfo) {
  /** @type {{number: number, name: string, type: string, label: string}[]} */
  const fields = JSON.parse(parsingInfo ?? "[]");
  const type = new Map(fields.map(({ number, name, type: kind, label }) =>
    [number, { name: String(name), kind: kind.toLowerCase(), isRepeated: label === "LABEL_REPEATED" }]));
  return { decode: (bytes) => decode(type, bytes) };
}
