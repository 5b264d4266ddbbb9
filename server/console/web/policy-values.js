// Policy values as people write them, such as `7d` and `10GiB`, and as Pulsar's JSON.

/** @typedef {"count" | {millis?: number, bytes?: number}} Unit */
/** @typedef {{name: string | null, label: string | null, template: unknown, unit: Unit, default: unknown, zero: string | null, negative: string | null}} Field The whole value if it has no name. `zero` and `negative` are the words for such numbers. */

/** @type {Record<"millis" | "bytes", [string, number][]>} */
const UNITS = {
  millis: [["d", 86_400_000], ["h", 3_600_000], ["m", 60_000], ["s", 1000], ["ms", 1]],
  bytes: [["TiB", 2 ** 40], ["GiB", 2 ** 30], ["MiB", 2 ** 20], ["KiB", 2 ** 10], ["B", 1]],
};

/**
 * The amount that 1 stands for, and the units to write it in.
 * @param {Unit} unit
 */
function scaleOf(unit) {
  if (unit === "count") return undefined;
  return { step: unit.millis ?? unit.bytes ?? 1, units: UNITS[unit.millis ? "millis" : "bytes"] };
}

/**
 * @param {Field} field
 * @param {unknown} value
 * @returns {string}
 */
export function formatField({ unit, zero, negative }, value) {
  if (typeof value === "boolean") return value ? "on" : "off";
  if (typeof value !== "number") return [value].flat().join(", ");
  const [scale, word] = [scaleOf(unit), value < 0 ? negative : value === 0 ? zero : null];
  if (word || value < 0 || !scale) return word ?? String(value);
  if (value === 0) return `0${scale.units.at(-1)?.[0]}`;
  const [name, size] = scale.units.find(([, one]) => (value * scale.step) % one === 0) ?? ["", 1];
  return `${(value * scale.step) / size}${name}`;
}

/**
 * The values to choose from, if the field has a fixed set.
 * @param {Field} field
 */
export function choicesOf({ template }) {
  if (typeof template === "boolean") return ["on", "off"];
  return typeof template === "string" && template.includes("|") ? template.split("|") : undefined;
}

/**
 * What to type into a field.
 * @param {Field} field
 */
export function hintOf({ template, unit, zero, negative }) {
  if (Array.isArray(template)) return `${template[0] ? template[0].replaceAll("|", ", ") : "Names"}, with commas`;
  if (typeof template !== "number") return undefined;
  const words = [...new Set([zero, negative])].filter((word) => word && !/^\d/.test(word)).map((word) => `, or “${word}”`);
  return (unit === "count" ? "A number" : `Such as ${unit.millis ? "30m or 7d" : "512MiB or 10GiB"}`) + words.join("");
}

/**
 * Nothing is rounded. A bare number other than 0 and -1 is refused where Pulsar's unit would surprise.
 * @param {Field} field
 * @param {string} text
 * @returns {unknown}
 */
export function parseField(field, text) {
  const { template, unit } = field;
  if (typeof template === "boolean") return text === "on";
  if (Array.isArray(template)) return text.split(",").map((name) => name.trim()).filter(Boolean);
  if (typeof template !== "number") return text;
  if (text === "" && field.name === "defaultNumPartitions") return undefined;
  // Where 0 and -1 mean the same, Pulsar writes -1 in a field and accepts only 0 as a single value.
  if (/^\D/.test(text) && text === field.negative && (field.name || text !== field.zero)) return -1;
  if (/^\D/.test(text) && text === field.zero) return 0;
  const invalid = (/** @type {string} */ cause) => new Error(`'${text}' is not a valid ${field.label ?? "value"}: ${cause}.`);
  const [scale, [, digits, name]] = [scaleOf(unit), /^(-1(?=$)|\d+(?:\.\d+)?) ?(\w*)$/.exec(text) ?? []];
  if (!digits || Number(digits) > Number.MAX_SAFE_INTEGER || (!scale && name)) throw invalid("expected a number");
  if (!scale || (!name && Number(digits) <= 0)) return Number(digits);
  const [, size] = scale.units.find(([one]) => one === name) ?? [];
  if (!size) throw invalid(`expected a number with ${scale.units.map(([one]) => one).join(", ")}`);
  const value = (Number(digits) * size) / scale.step;
  if (!Number.isSafeInteger(value)) throw invalid(`expected a multiple of ${formatField(field, 1)}`);
  return value;
}

/**
 * Drops the number of partitions of topics that have none, which the broker refuses.
 * @param {any} value
 */
export function withoutUnused(value) {
  return value.topicType === "non-partitioned" ? { ...value, defaultNumPartitions: undefined } : value;
}

/**
 * A whole value, with a line for each field. It is empty if there is none.
 * @param {Field[]} fields None for a policy of free JSON.
 * @param {any} value
 */
export function formatPolicy(fields, value) {
  if (value === null) return "";
  if (fields.length === 0) {
    const isSecret = (/** @type {string} */ name) => /Secret|Credential/.test(name);
    return Object.entries(value).filter(([, one]) => one !== null).map(([name, one]) => `${name}: ${isSecret(name) ? "(hidden)" : JSON.stringify(one)}`).join("\n");
  }
  const parts = fields.map((field) => [field.label, formatField(field, field.name ? withoutUnused(value)[field.name] : value)]);
  return parts.filter(([, text]) => text).map(([label, text]) => (label ? `${label}: ${text}` : text)).join("\n");
}
