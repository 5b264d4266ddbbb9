// Publishes one message.

import { post } from "./api.js";
import { fromHex, toBase64, utf8 } from "./bytes.js";
import { openChange } from "./dialog.js";
import { definitions, field, h, select } from "./dom.js";
import { size } from "./format.js";
import { codecOf } from "./schema.js";

/** @typedef {{label: string, encode: (text: string) => Uint8Array, schemaVersion?: number}} Format */

const PAYLOAD_BYTES_MAX = 512 * 1024;

/** @param {import("./schema.js").Schema | null} schema */
function formatsOf(schema) {
  const hex = (/** @type {string} */ text) => fromHex(text.replace(/\s/g, "").replace(/^0x/, ""));
  const without = schema ? ", without a schema" : "";
  /** @type {Format[]} */
  const formats = [{ label: `Text${without}`, encode: utf8 }, { label: `Hex${without}`, encode: hex }];
  if (schema) {
    const [name, schemaVersion] = [`${schema.type} schema, version ${schema.version}`, schema.version];
    formats.unshift({ label: `Hex, already encoded with the ${name}`, encode: hex, schemaVersion });
    const { encode } = codecOf(schema);
    if (encode) formats.unshift({ label: name, encode, schemaVersion });
  }
  return formats;
}

/** @param {string} text */
function parseProperties(text) {
  return text.split("\n").filter((line) => line.trim()).map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`The property '${line}' is not NAME=VALUE.`);
    return [line.slice(0, at), line.slice(at + 1)];
  });
}

/**
 * @param {import("./names.js").Topic} topic
 * @param {import("./schema.js").Schema | null} schema
 */
export function openPublish(topic, schema) {
  const formats = formatsOf(schema);
  const format = select(formats.map(({ label }) => label));
  const value = h("textarea", { rows: 7, spellcheck: "false" });
  const key = h("input", { placeholder: "optional" });
  const properties = h("textarea", { rows: 2, spellcheck: "false", placeholder: "NAME=VALUE, one per line" });
  const fields = [field("Format", format), field("Value", value), field("Key", key), field("Properties", properties)];
  openChange("Publish a message", "Publish", fields, () => {
    const { label, encode, schemaVersion } = formats[format.selectedIndex];
    const payload = encode(value.value);
    if (payload.length > PAYLOAD_BYTES_MAX) throw new Error(`The value has more than ${size(PAYLOAD_BYTES_MAX)}; publish it with a client.`);
    const pairs = parseProperties(properties.value);
    const message = { payload: toBase64(payload), key: key.value || undefined, properties: Object.fromEntries(pairs), schemaVersion };
    return {
      summary: [
        definitions("facts", [
          ["Topic", topic.name],
          ["Format", `${label} (${size(payload.length)})`],
          ["Key", message.key],
          ["Properties", pairs.length > 0 && h("pre", {}, properties.value)],
          ["Value", h("pre", {}, value.value)],
        ]),
        h("p", { class: "warning" }, "The topic's subscriptions will receive this message. It cannot be taken back."),
      ],
      run: async () => {
        const id = await post(`hulse/publish/${topic.fullPath}`, message);
        if (!topic.isPersistent) return `Published${id.partitionIndex < 0 ? "" : ` in partition ${id.partitionIndex}`}.`;
        return `Published as ${id.ledgerId}:${id.entryId}${id.partitionIndex < 0 ? "" : `:${id.partitionIndex}`}.`;
      },
    };
  });
}
