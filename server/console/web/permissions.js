// What roles are granted on a namespace, on its topics and on subscription names.

import { change, get, own, post } from "./api.js";
import { openChange } from "./dialog.js";
import { badge, button, checkboxes, definitions, failure, field, fill, h, heading, note, roleFields, rowButton, section } from "./dom.js";
import { address, localName, namespacePath, parseTopic, pathOf, topicLink, trailOf } from "./names.js";
import { scopeOf } from "./scope.js";
import { table } from "./table.js";

/** @typedef {Record<string, string[]>} Lists Actions by role, or roles by subscription. */
/** @typedef {{namespace_auth: Lists, destination_auth: Record<string, Lists>, subscription_auth_roles: Lists}} Stored */
/** @typedef {{role: string, actions: string[], topic?: string, subscription?: string}} Grant On the namespace, unless it has a topic or a subscription. */
/** @typedef {{namespace: string, topic?: string, stored: Stored, read: () => Promise<Stored>}} Scope */

/**
 * @param {string} namespace
 * @param {Grant} grant
 */
function factsOf(namespace, { role, actions, topic, subscription }) {
  return definitions("facts", [topic ? ["Topic", topic] : ["Namespace", namespace], ["Subscription", subscription], ["Role", role], ["Actions", actions.join(", ") || null]]);
}

/**
 * @param {Scope} scope
 * @param {boolean} isOnTopic
 */
function openGrant({ namespace, topic: chosen, stored }, isOnTopic) {
  const [name, roleInput] = [h("input", { required: true, value: chosen, placeholder: `A topic of ${namespace}` }), h("input", { required: true })];
  const boxes = checkboxes("Actions", ["produce", "consume"], []);
  openChange("Grant a permission", "Grant", [isOnTopic && field("Topic", name), roleFields("Role", roleInput, "One at a time"), boxes.element], () => {
    const topic = isOnTopic ? parseTopic(name.value.includes("/") ? name.value : `${namespace}/${name.value}`) : undefined;
    if (topic && topic.namespace !== namespace) throw new Error(`${topic.name} is not in ${namespace}.`);
    const grant = { role: roleInput.value, actions: boxes.read(), topic: topic?.name };
    const before = own(topic ? stored.destination_auth[topic.name] ?? {} : stored.namespace_auth, grant.role);
    const path = topic ? "admin/v2/namespaces/grantPermissionsOnTopics" : `${namespacePath(namespace)}/permissions/${pathOf(grant.role)}`;
    return {
      summary: [factsOf(namespace, grant), before && h("p", { class: "warning" }, `This replaces the role's grant of ${before.join(", ")}.`)],
      run: () => post(path, topic ? [grant] : grant.actions).then(() => `Granted ${grant.actions.join(", ")} to ${grant.role}.`),
      next: location.hash,
    };
  });
}

/** @param {Scope} scope */
function openReserve({ namespace, read }) {
  const [name, roleInput] = [h("input", { required: true }), h("input", { required: true })];
  openChange("Grant a subscription name", "Grant", [field("Subscription", name), roleFields("Role", roleInput, "One at a time")], () => {
    const [subscription, role] = [name.value, roleInput.value];
    // The role is in the URL that revokes it, so it must fit in one too.
    const [segment] = pathOf(subscription, role).split("/");
    return {
      summary: [
        factsOf(namespace, { role, actions: [], subscription }),
        h("p", { class: "warning" }, "On all topics of the namespace, consumers of this subscription whose roles lack this grant are disconnected."),
      ],
      run: async () => {
        // The route replaces all roles of the name.
        const roles = own((await read()).subscription_auth_roles, subscription) ?? [];
        await post(`${namespacePath(namespace)}/permissions/subscription/${segment}`, [...new Set([...roles, role])]);
        return `Granted subscription ${subscription} to ${role}.`;
      },
      next: location.hash,
    };
  });
}

/**
 * @param {Scope} scope
 * @param {Grant} grant
 */
function openRevoke({ namespace, stored }, grant) {
  const { role, topic, subscription } = grant;
  const isLast = subscription !== undefined && own(stored.subscription_auth_roles, subscription)?.length === 1;
  openChange("Revoke a permission", "Revoke", [], () => ({
    summary: [
      factsOf(namespace, grant),
      h("p", { class: "warning" }, isLast ? "This is the name's last role, so every role that may consume can then use it." : "Clients that are no longer permitted are disconnected."),
    ],
    run: async () => {
      if (topic) await post("admin/v2/namespaces/revokePermissionsOnTopics", [{ topic, role }]);
      else await change("DELETE", `${namespacePath(namespace)}/permissions/${subscription === undefined ? pathOf(role) : pathOf(subscription, role)}`);
      return `Revoked the grant of ${role}.`;
    },
    next: location.hash,
  }));
}

/**
 * @param {Scope} scope
 * @param {string} filter
 */
function sectionsOf(scope, filter) {
  const { namespace, topic: only, stored } = scope;
  /** @type {(lists: Lists, topic?: string) => Grant[]} */
  const grantsOf = (lists, topic) => Object.entries(lists).map(([role, actions]) => ({ role, actions, topic }));
  const targetOf = (/** @type {Grant} */ { topic, subscription }) => (topic ? localName(topic) : subscription ?? namespace);
  /** @type {(title: string, text: string, open: () => void, headings: string[], grants: Grant[]) => HTMLElement} */
  const card = (title, text, open, headings, grants) => section(`${title} grants`,
    h("div", { class: "controls" }, h("span", { class: "note spacer" }, text), button(`Grant on ${title.toLowerCase()}…`, open)),
    table(["Role", title, ...headings, "#"], grants.filter((one) => `${one.role} ${targetOf(one)}`.toLowerCase().includes(filter)), (one) => [
      one.role,
      one.topic ? [topicLink(one.topic), one.topic.startsWith("non-") && badge("non-persistent")] : targetOf(one),
      ...headings.map(() => one.actions.map((action) => badge(action))),
      rowButton("Revoke", `${one.role} on ${targetOf(one)}`, () => openRevoke(scope, one)),
    ], grants.length > 0 ? "No grant matches the filter." : "There are none."));
  return [
    card("Namespace", "These apply to all its topics. Superusers and the tenant's admins need no grant.", () => openGrant(scope, false), ["Actions"],
      grantsOf(stored.namespace_auth)),
    card("Topic", "These add to the namespace's grants, and cover the topic's partitions.", () => openGrant(scope, true), ["Actions"],
      Object.entries(stored.destination_auth).flatMap(([topic, lists]) => (!only || topic === only || topic.startsWith(`${only}-partition-`) ? grantsOf(lists, topic) : []))),
    card("Subscription", "A name with grants is reserved for these roles on all topics. They also need consume.", () => openReserve(scope), [],
      Object.entries(stored.subscription_auth_roles).flatMap(([subscription, roles]) => roles.map((role) => ({ role, actions: [], subscription })))),
  ];
}

/** @param {import("./api.js").Visit} visit */
export async function permissionsPage(visit) {
  const named = visit.query.get("topic");
  const topic = named === null ? undefined : parseTopic(named);
  const { namespace, whyNone, fields } = topic
    ? { namespace: topic.namespace, whyNone: "", fields: [h("a", { class: "button", href: address("permissions", { namespace: topic.namespace }) }, "All topics")] }
    : await scopeOf(visit, "permissions");
  if (!namespace) return [heading([], "Permissions", fields), note(whyNone)];
  const read = async () => ({ namespace_auth: {}, destination_auth: {}, subscription_auth_roles: {}, ...(await get(namespacePath(namespace), visit.signal)).auth_policies });
  const cards = h("div", { class: "grants" });
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "Filter by role or name" });
  await read().then((stored) => {
    const draw = () => fill(cards, sectionsOf({ namespace, topic: topic?.name, stored, read }, filter.value.toLowerCase()));
    filter.addEventListener("input", draw);
    draw();
  }, (error) => fill(cards, failure(error)));
  return [heading(topic ? [...trailOf(topic), topicLink(topic.name)] : [], "Permissions", fields, filter), cards];
}
