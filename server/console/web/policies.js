// The policies of a namespace or a topic, each with the level that its value comes from.

import { ApiError, change, get, partitionCount } from "./api.js";
import { openChange } from "./dialog.js";
import { badge, definitions, failure, field, h, heading, note, patch, rowButton, section, select } from "./dom.js";
import { groups } from "./format.js";
import { address, namespacePath, parentName, parseTopic, pathOf, topicLink, trailOf } from "./names.js";
import { choicesOf, formatField, formatPolicy, hintOf, parseField, withoutUnused } from "./policy-values.js";
import { scopeOf } from "./scope.js";
import { plainTable } from "./table.js";

/** @typedef {{read: string, write: string, method: string, encoding: string, removal: {route: string, value: unknown} | null, unset: unknown[]}} Routes */
/** @typedef {{name: string, quota: string | null, fields: import("./policy-values.js").Field[], namespace: Routes | null, topic: Routes | null, configured: unknown, settings: string[], order: number, group: string, description: string, absent: string}} Policy */
/** @typedef {{name: string, level: "namespace" | "topic", path: string, namespacePath: string}} Owner */
/** @typedef {{policy: Policy, level: string, value: any, ignored?: string}} Applied `ignored` is a level whose value has no effect. */

/** The policies with which the broker deletes messages or topics. */
const DELETING = /^(retention|message-ttl|backlog-quota.*|inactive-topic-policies|subscription-expiration-time|replication)$/;

/**
 * Whether a namespace has set a policy, where the policy's route answers the same either way.
 * @type {Record<string, (stored: any, value: unknown, policy: Policy) => boolean>}
 */
const IS_SET = {
  "max-topics-per-namespace": (stored) => Number.isInteger(stored.max_topics_per_namespace),
  "is-allow-auto-update-schema": (stored, value, { configured }) => (value ? configured === false : !stored.is_allow_auto_update_schema),
  "offload-threshold": (stored, value, { configured }) => Number(value ?? -1) >= 0 || (configured !== -1 && stored.offload_policies?.managedLedgerOffloadThresholdInBytes < 0),
  "offload-threshold-in-seconds": (stored, value, { configured }) => Number(value ?? -1) >= 0 || (configured !== -1 && stored.offload_policies?.managedLedgerOffloadThresholdInSeconds < 0),
};

const IGNORED = "A rate that is relative or has no limit has no effect, and the next level applies.";

/**
 * @param {Policy} policy
 * @param {any} value
 */
function isIgnored({ fields }, value) {
  const limits = fields.flatMap(({ name }) => (name?.includes("Throttling") ? [value[name]] : []));
  return limits.length > 0 && (value.relativeToPublishRate === true || !limits.some((limit) => limit > 0));
}

/**
 * @param {Policy} policy
 * @param {unknown} value
 */
function valueOf({ fields, settings, absent }, value) {
  return h("span", { class: "lines" }, formatPolicy(fields, value) || (value === null && settings.length > 0 ? "shown only to superusers" : absent));
}

/**
 * Asks each level in turn.
 * @param {Owner} owner
 * @param {Policy} policy
 * @param {AbortSignal} signal
 * @returns {Promise<Applied>}
 */
async function appliedOf(owner, policy, signal) {
  const ofTopic = owner.level === "topic" ? policy.topic : null;
  /** @type {[string, Routes | null, string, Record<string, string>][]} */
  const levels = [
    ["topic", ofTopic, owner.path, {}],
    ["topic (global)", ofTopic, owner.path, { isGlobal: "true" }],
    ["namespace", policy.namespace, owner.namespacePath, {}],
    ["broker", ofTopic, owner.path, { applied: "true" }],
  ];
  const hasSettings = policy.settings.length > 0;
  let ignored;
  let initial = null;
  for (const [level, routes, path, query] of levels) {
    if (!routes || (level === "broker" && (ignored || !hasSettings))) continue;
    // A broker without topic policies has only the other levels.
    const found = await get(`${path}/${routes.read}`, signal, query).catch((error) => (error instanceof ApiError && error.status === 405 ? null : Promise.reject(error)));
    const value = (policy.quota ? found?.[policy.quota] : found) ?? null;
    const unset = level === "broker" ? [null] : routes.unset;
    const isSet = IS_SET[policy.name]?.(await get(path, signal), value, policy) ?? !unset.some((one) => JSON.stringify(one) === JSON.stringify(value));
    if (isSet && level !== "broker" && isIgnored(policy, value)) ignored ??= level;
    else if (isSet) return { policy, level, value, ignored };
    // These answers tell the default to a role that may not read the settings.
    else if (level === "namespace" && value !== null && (!hasSettings || (!policy.topic && typeof value === "boolean"))) initial = value;
  }
  return { policy, level: hasSettings ? "broker" : "default", value: policy.configured ?? initial, ignored };
}

/**
 * @param {string} path
 * @param {Routes} routes
 * @param {any} value
 */
function store(path, { write, method, encoding }, value) {
  if (encoding === "query") return change(method, `${path}${write}?${write.slice(1)}=${value}`);
  if (encoding === "path") return change(method, `${path}${write}/${pathOf(value)}`);
  if (encoding === "flag") return change(value ? method : "DELETE", `${path}${write}`);
  return change(method, `${path}${write}`, encoding === "text" ? value : JSON.stringify(value));
}

/**
 * The inputs for a policy with its value in effect, and a function that reads them.
 * @param {Applied} applied
 */
function formOf({ policy: { fields }, value }) {
  if (fields.length === 0) {
    const input = h("textarea", { rows: 8, required: true }, JSON.stringify(value ?? {}, (_, one) => one ?? undefined, 2));
    return { inputs: [field("Pulsar's JSON", input)], read: () => JSON.parse(input.value) };
  }
  const parts = fields.map((one) => {
    const [choices, text] = [choicesOf(one), formatField(one, (one.name ? value?.[one.name] : value) ?? one.default)];
    const input = choices ? select(choices, { required: true }) : h("input");
    input.value = text;
    return { one, input };
  });
  const read = () => {
    const values = parts.map(({ one, input }) => [one.name, parseField(one, input.value.trim())]);
    return fields[0].name ? withoutUnused(Object.fromEntries(values)) : values[0][1];
  };
  return { inputs: parts.map(({ one, input }) => field(one.label ?? "Value", input, hintOf(one))), read };
}

/**
 * @param {Owner} owner
 * @param {Applied} applied
 * @param {boolean} isRemoval
 * @param {() => Promise<void>} reload
 */
function openPolicy(owner, applied, isRemoval, reload) {
  const { policy } = applied;
  const [routes, form] = [/** @type {Routes} */ (policy[owner.level]), formOf(applied)];
  const remove = () => {
    const { route, value } = routes.removal ?? {};
    return value === null ? change("DELETE", `${owner.path}${route}`) : store(owner.path, routes, value);
  };
  openChange(`${isRemoval ? "Remove" : "Set"} ${policy.name}`, isRemoval ? "Remove" : "Set", isRemoval ? [] : [note(policy.description), ...form.inputs], () => {
    const value = isRemoval ? null : form.read();
    return {
      summary: [
        definitions("facts", [
          [owner.level === "topic" ? "Topic" : "Namespace", owner.name],
          [`Now, from the ${applied.level}`, valueOf(policy, applied.value)],
          ["Then", isRemoval ? "The value of the next level" : valueOf(policy, value)],
        ]),
        !isRemoval && isIgnored(policy, value) && h("p", { class: "warning" }, IGNORED),
        DELETING.test(policy.name) && h("p", { class: "warning" }, "This policy decides what the broker deletes. A change can delete messages for good."),
      ],
      run: async () => {
        await (isRemoval ? remove() : store(owner.path, routes, value));
        await reload();
        return `${isRemoval ? "Removed" : "Set"} ${policy.name} of ${owner.name}.`;
      },
    };
  });
}

/**
 * @param {Owner} owner
 * @param {AbortSignal} signal
 */
async function policiesSection(owner, signal) {
  /** @type {Policy[]} */
  const policies = (await get("hulse/policies", signal)).filter((/** @type {Policy} */ one) => owner.level === "topic" || one.namespace);
  const [rows, errors] = [h("div"), h("div")];
  let all = await Promise.all(policies.sort((a, b) => a.order - b.order).map((policy) => appliedOf(owner, policy, signal)));
  const reload = (/** @type {Policy} */ { group }) =>
    // The offload policies are views of one another.
    Promise.all(all.map((one) => (one.policy.group === group ? appliedOf(owner, one.policy, signal) : one))).then((fresh) => {
      all = fresh;
      patch(errors);
      draw();
    }, (error) => patch(errors, failure(error)));
  const isInherited = (/** @type {Applied} */ { level }) => level === "broker" || level === "default";
  const cellsOf = (/** @type {Applied} */ applied) => {
    const { policy, level, value, ignored } = applied;
    const action = (/** @type {string} */ verb) => rowButton(verb, policy.name, () => openPolicy(owner, applied, verb === "Remove", () => reload(policy)));
    const source = badge(level, isInherited(applied) ? "plain" : "good");
    return [
      [h("b", {}, policy.name), h("div", { class: "aside" }, policy.description)],
      [valueOf(policy, value), ignored && h("div", { class: "problem" }, `The ${ignored}'s value is ignored. ${IGNORED}`)],
      level === "broker" ? h("details", {}, h("summary", {}, source), h("div", { class: "aside lines" }, policy.settings.join("\n"))) : source,
      [(ignored ?? level) === owner.level && policy[owner.level]?.removal && action("Remove"), policy[owner.level] && action("Set")],
    ];
  };
  const draw = () => {
    const matching = all.filter((one) => (which.value === "all" || one.ignored || !isInherited(one))
      && `${one.policy.name} ${one.policy.group} ${one.policy.description}`.toLowerCase().includes(filter.value.trim().toLowerCase()));
    patch(rows, groups(matching, ({ policy }) => policy.group).map((group) => section(group[0].policy.group, plainTable(["Policy", "Value", "From", "#"], group.map(cellsOf)))),
      matching.length === 0 && note("No policy matches the filter."));
  };
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "Filter by name or description", input: draw });
  const which = select([["all", "All policies"], ["set", "Only those that are set"]], { "aria-label": "Show", change: draw });
  draw();
  return h("div", { class: "policies" },
    h("div", { class: "controls" }, filter, which, h("span", { class: "note" }, "A topic's value overrides its namespace's, which overrides the broker's settings.")), errors, rows);
}

/** @param {import("./api.js").Visit} visit */
export async function policiesPage(visit) {
  const named = visit.query.get("topic");
  if (named !== null) {
    const topic = parseTopic(parentName(named) ?? named);
    await partitionCount(topic, visit.signal);
    /** @type {Owner} */
    const owner = { name: topic.name, level: "topic", path: `admin/v2/${topic.fullPath}`, namespacePath: namespacePath(topic.namespace) };
    const link = h("a", { href: address("policies", { namespace: topic.namespace }) }, "The namespace's policies");
    return [heading([...trailOf(topic), topicLink(topic.name)], "Policies", link), await policiesSection(owner, visit.signal)];
  }
  const { namespace, whyNone, fields } = await scopeOf(visit, "policies");
  const path = namespace ? namespacePath(namespace) : "";
  const content = namespace ? await policiesSection({ name: namespace, level: "namespace", path, namespacePath: path }, visit.signal).catch(failure) : note(whyNone);
  return [heading([], "Policies", fields), content];
}
