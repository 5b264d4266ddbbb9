// Shows and edits a subscription's dead-letter policy and redelivery backoff, which are some of its properties.

import { change, currentPartitions, get, orNull } from "./api.js";
import { openChange } from "./dialog.js";
import { button, definitions, field, h, note, patch, reasonOf, section, select } from "./dom.js";
import { parentName, shortName, subscriptionPath } from "./names.js";
import { formatField, parseField } from "./policy-values.js";
import { poll } from "./poll.js";

/** @typedef {import("./cursor.js").Cursor} Cursor */
/** @typedef {Record<string, string>} Properties */
/** @typedef {{key: string, label: string, kind: "count" | "millis" | "flag" | "name", unset: string}} Setting `unset` says what applies without it. */

const TITLE = "Retry policy";
const DELIVERIES = "hulse.dead-letter.max-deliveries";
const TOPIC = "hulse.dead-letter.topic";
const BACKOFF = "hulse.redelivery.backoff-ms";
/** The broker records here who has set a dead-letter policy. */
const ROLE = "hulse.dead-letter-role";

/**
 * @param {Cursor} cursor
 * @returns {Setting[]}
 */
function settingsOf({ topic, subscription }) {
  const defaultTopic = shortName(`${parentName(topic.name) ?? topic.name}-${subscription}-DLQ`);
  return [
    { key: DELIVERIES, label: "Maximum deliveries", kind: "count", unset: "Unlimited" },
    { key: TOPIC, label: "Dead-letter topic", kind: "name", unset: defaultTopic },
    { key: "hulse.dead-letter.initial-subscription", label: "Initial subscription", kind: "name", unset: "None" },
    { key: "hulse.dead-letter.count-lost-connections", label: "Count lost connections", kind: "flag", unset: "No" },
    { key: BACKOFF, label: "First backoff", kind: "millis", unset: "None" },
    { key: "hulse.redelivery.backoff-max-ms", label: "Longest backoff", kind: "millis", unset: "10m" },
  ];
}

/**
 * Numbers are written like those of other policies.
 * @param {Setting} setting
 * @returns {import("./policy-values.js").Field}
 */
function numberField({ label, kind }) {
  return { name: null, label: label.toLowerCase(), template: 0, unit: kind === "millis" ? { millis: 1 } : "count", default: null, zero: null, negative: null };
}

/**
 * A property as people write it. It is empty if it is not set.
 * @param {Setting} setting
 * @param {Properties} properties
 */
function textOf(setting, properties) {
  const value = properties[setting.key] ?? "";
  if (setting.kind === "flag") return value === "true" ? "Yes" : "";
  return value && setting.kind === "millis" ? formatField(numberField(setting), Number(value)) : value;
}

/**
 * The reverse of `textOf`.
 * @param {Setting} setting
 * @param {string} text Not empty.
 */
function valueOf(setting, text) {
  if (setting.kind === "flag") return "true";
  return setting.kind === "name" ? text : String(parseField(numberField(setting), text));
}

/**
 * What applies. The details of a part that is switched off are left out, unless they are set.
 * @param {Setting[]} settings
 * @param {Properties} properties
 * @returns {[string, string | false][]}
 */
function factsOf(settings, properties) {
  return settings.map((setting) => {
    const switchKey = setting.key.startsWith("hulse.dead-letter.") ? DELIVERIES : BACKOFF;
    const applies = setting.key === switchKey || switchKey in properties;
    return [setting.label, textOf(setting, properties) || (applies && setting.unset)];
  });
}

/**
 * @param {import("./names.js").Topic} topic
 * @param {string} subscription
 */
function propertiesPath(topic, subscription) {
  return `admin/v2/${subscriptionPath(topic, subscription)}/properties`;
}

/**
 * The broker replaces all properties at once, and those of partitions can differ. So each partition's are read just before.
 * @param {Cursor} cursor
 * @param {Properties} policy
 */
async function store(cursor, policy) {
  const replaced = [...settingsOf(cursor).map(({ key }) => key), ROLE];
  // Leaving the page must not stop the change halfway.
  const { signal } = new AbortController();
  let changed = 0;
  for await (const { index, partition } of currentPartitions(cursor)) {
    const path = propertiesPath(partition, cursor.subscription);
    try {
      /** @type {Properties | null} A partition can lack the subscription. */
      const stored = await get(path, signal).catch(orNull);
      if (!stored) continue;
      const others = Object.entries(stored).filter(([key]) => !replaced.includes(key));
      await change("PUT", path, JSON.stringify({ ...Object.fromEntries(others), ...policy }));
      changed++;
    } catch (error) {
      throw changed === 0 ? error : new Error(`Only the partitions before ${index} were changed: ${reasonOf(error)}`);
    }
  }
  if (changed === 0) throw new Error(`${cursor.topic.name} has no subscription '${cursor.subscription}'.`);
}

/**
 * @param {Cursor} cursor
 * @param {Properties} properties
 */
function openEdit(cursor, properties) {
  const settings = settingsOf(cursor);
  const parts = settings.map((setting) => {
    const input = setting.kind === "flag" ? select([["", "No"], "Yes"]) : h("input", { placeholder: setting.unset });
    input.value = textOf(setting, properties);
    return { setting, input };
  });
  const fields = parts.map(({ setting: { key, label, kind }, input }) => field(label, input, kind === "millis" ? `${key}, such as 500ms, 30s or 5m` : key));
  openChange("Edit the retry policy", "Save", [note("It applies to Shared and Key_Shared consumers. An empty field takes its default."), ...fields], () => {
    const filled = parts.filter(({ input }) => input.value.trim());
    const policy = Object.fromEntries(filled.map(({ setting, input }) => [setting.key, valueOf(setting, input.value.trim())]));
    return {
      summary: [
        definitions("facts", [["Topic", cursor.topic.name], ["Subscription", cursor.subscription], ...factsOf(settings, policy)]),
        DELIVERIES in policy && h("p", { class: "warning" }, "A message that fails this often leaves the subscription for the dead-letter topic."),
      ],
      run: () => store(cursor, policy).then(() => `Saved the retry policy of ${cursor.subscription}.`),
    };
  });
}

/**
 * @param {Cursor} cursor
 * @param {boolean} mayRead
 * @param {AbortSignal} signal
 */
export function retryPolicySection(cursor, mayRead, signal) {
  if (!mayRead) return section(TITLE, note("Your role may not read this policy."));
  const [errors, facts] = [h("div"), h("div")];
  /** @type {Properties} */
  let properties = {};
  const edit = button("Edit policy…", () => openEdit(cursor, properties));
  edit.disabled = true;
  poll(signal, errors, async () => {
    properties = await get(propertiesPath(cursor.topic, cursor.subscription), signal);
    patch(facts, definitions("facts", [...factsOf(settingsOf(cursor), properties), ["Set by", DELIVERIES in properties && properties[ROLE]]]));
    edit.disabled = false;
  });
  return section(TITLE, errors, facts, !parentName(cursor.topic.name) && edit);
}
