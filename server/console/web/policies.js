// The policies of a namespace or a topic, each with the level that its value comes from.

import { ApiError, change, get, partitionCount } from "./api.js";
import { openChange } from "./dialog.js";
import { badge, definitions, failure, field, h, heading, note, patch, section, select } from "./dom.js";
import { address, parentName, parseTopic, pathOf, topicLink, trailOf } from "./names.js";
import { choicesOf, formatField, formatPolicy, hintOf, parseField } from "./policy-values.js";
import { scopeOf } from "./scope.js";
import { table } from "./table.js";

/** @typedef {{read: string, write: string, method: string, encoding: string, removal: {route: string, value: unknown} | null, unset: unknown[]}} Routes */
/** @typedef {{name: string, quota: string | null, fields: import("./policy-values.js").Field[], namespace: Routes | null, topic: Routes | null, broker: unknown}} Policy */
/** @typedef {{name: string, level: "namespace" | "topic", path: string, namespacePath: string}} Owner */
/** @typedef {{policy: Policy, level: string, value: any}} Applied */

/** The policies with which the broker deletes messages or topics. */
const DELETING = /^(retention|message-ttl|backlog-quota.*|inactive-topic-policies|subscription-expiration-time|replication)$/;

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
  for (const [level, routes, path, query] of levels) {
    if (!routes) continue;
    // A broker without topic policies has only the other levels.
    const found = await get(`${path}/${routes.read}`, signal, query).catch((error) => (error instanceof ApiError && error.status === 405 ? null : Promise.reject(error)));
    const value = (policy.quota ? found?.[policy.quota] : found) ?? null;
    const unset = level === "broker" ? [null] : routes.unset;
    if (!unset.some((one) => JSON.stringify(one) === JSON.stringify(value))) return { policy, level, value };
  }
  return { policy, level: "broker", value: policy.broker };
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
    const input = choices ? select(choices, { required: true }) : h("input", { placeholder: hintOf(one) });
    input.value = text;
    return { one, input };
  });
  const read = () => {
    const values = parts.map(({ one, input }) => [one.name, parseField(one, input.value.trim())]);
    return fields[0].name ? Object.fromEntries(values) : values[0][1];
  };
  return { inputs: parts.map(({ one, input }) => field(one.label ?? "Value", input)), read };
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
  openChange(`${isRemoval ? "Remove" : "Set"} ${policy.name}`, isRemoval ? "Remove" : "Set", isRemoval ? [] : form.inputs, () => {
    const value = isRemoval ? null : form.read();
    return {
      summary: [
        definitions("facts", [
          [owner.level === "topic" ? "Topic" : "Namespace", owner.name],
          ["Now", `${formatPolicy(policy.fields, applied.value)}, from the ${applied.level}`],
          ["Then", isRemoval ? "The value of the next level" : formatPolicy(policy.fields, value)],
        ]),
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
  let all = await Promise.all(policies.map((policy) => appliedOf(owner, policy, signal)));
  // Updates keep a button and its listener, so the policy and the action are read from the button.
  const open = (/** @type {Event} */ event) => {
    const { name, value } = /** @type {HTMLButtonElement} */ (event.currentTarget);
    const applied = all.find(({ policy }) => policy.name === value);
    const reload = (/** @type {Applied} */ { policy }) => appliedOf(owner, policy, signal).then((fresh) => {
      all = all.map((one) => (one.policy === policy ? fresh : one));
      patch(errors);
      draw();
    }, (error) => patch(errors, failure(error)));
    if (applied) openPolicy(owner, applied, name === "Remove", () => reload(applied));
  };
  /** @type {(name: string, policy: Policy) => HTMLElement} */
  const action = (name, policy) => h("button", { type: "button", name, value: policy.name, "aria-label": `${name} ${policy.name}`, click: open }, `${name}…`);
  const draw = () => {
    const matching = all.filter(({ policy }) => policy.name.includes(filter.value.trim().toLowerCase()));
    matching.sort((a, b) => Number(a.level === "broker") - Number(b.level === "broker") || (a.policy.name < b.policy.name ? -1 : 1));
    patch(rows, table(["Policy", "From", "Value", "#"], matching, ({ policy, level, value }) => [
      policy.name,
      badge(level, level === "broker" ? "plain" : "good"),
      h("code", {}, formatPolicy(policy.fields, value)),
      [level === owner.level && policy[owner.level]?.removal && action("Remove", policy), policy[owner.level] && action("Set", policy)],
    ], "No policy matches the filter."));
  };
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "Filter by name", input: draw });
  draw();
  return section("Values in effect", h("div", { class: "controls" }, filter), errors, rows);
}

/** @param {import("./api.js").Visit} visit */
export async function policiesPage(visit) {
  const pathOfNamespace = (/** @type {string} */ name) => `admin/v2/namespaces/${pathOf(...name.split("/"))}`;
  const named = visit.query.get("topic");
  if (named !== null) {
    const topic = parseTopic(parentName(named) ?? named);
    await partitionCount(topic, visit.signal);
    /** @type {Owner} */
    const owner = { name: topic.name, level: "topic", path: `admin/v2/${topic.fullPath}`, namespacePath: pathOfNamespace(topic.namespace) };
    const link = h("a", { href: address("policies", { namespace: topic.namespace }) }, "The namespace's policies");
    return [heading([...trailOf(topic), topicLink(topic.name)], "Policies", link), await policiesSection(owner, visit.signal)];
  }
  const { namespace, whyNone, fields } = await scopeOf(visit, "policies");
  const path = namespace ? pathOfNamespace(namespace) : "";
  const content = namespace ? await policiesSection({ name: namespace, level: "namespace", path, namespacePath: path }, visit.signal).catch(failure) : note(whyNone);
  return [heading([], "Policies", fields), content];
}
