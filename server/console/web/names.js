// Topic names, and the REST paths and links that contain names.

import { h } from "./dom.js";

/**
 * @typedef {object} Topic
 * @property {string} name The full name.
 * @property {string} namespace `tenant/namespace`.
 * @property {string} local The name within the namespace.
 * @property {boolean} isPersistent
 * @property {string} path `tenant/namespace/topic`, encoded.
 * @property {string} fullPath The same after the domain.
 */

/**
 * Encodes the parts of a path. A browser would resolve `..`, and so address something else.
 * @param {string[]} parts
 */
export function pathOf(...parts) {
  const special = parts.find((part) => ["", ".", ".."].includes(part));
  if (special !== undefined) throw new Error(`A browser cannot put the name '${special}' in a URL; use the command line.`);
  return parts.map(encodeURIComponent).join("/");
}

/** @param {string} namespace `tenant/namespace`. Another slash must not lead to a route below it. */
export function namespacePath(namespace) {
  const [tenant, ...rest] = namespace.split("/");
  return `admin/v2/namespaces/${pathOf(tenant, rest.join("/"))}`;
}

/**
 * Parses a full name, or a short one as clients do.
 * @param {string} text
 * @returns {Topic}
 */
export function parseTopic(text) {
  const name = text.includes("://") ? text : `persistent://${text.includes("/") ? "" : "public/default/"}${text}`;
  const match = /^(persistent|non-persistent):\/\/([^/]+)\/([^/]+)\/(.+)$/s.exec(name);
  if (!match) throw new Error(`'${text}' is not a topic name; expected persistent://TENANT/NAMESPACE/TOPIC.`);
  const [, domain, tenant, namespace, local] = match;
  const path = pathOf(tenant, namespace, local);
  return { name, namespace: `${tenant}/${namespace}`, local, isPersistent: domain === "persistent", path, fullPath: `${domain}/${path}` };
}

/** @param {string} name */
export function localName(name) {
  return name.split("/").slice(4).join("/");
}

/**
 * The shortest name that `parseTopic` takes.
 * @param {string} name
 */
export function shortName(name) {
  return name.replace(/^persistent:\/\/(public\/default\/(?=[^/]*$))?/, "");
}

/**
 * The partitioned topic that a name would be a partition of.
 * @param {string} name
 */
export function parentName(name) {
  return /^(.*)-partition-\d+$/s.exec(name)?.[1];
}

/**
 * -1 if the name is not that of a partition.
 * @param {string} name
 */
export function partitionIndex(name) {
  return Number(/-partition-(0|[1-9]\d*)$/.exec(name)?.[1] ?? -1);
}

/**
 * An id as the command line takes it: `LEDGER:ENTRY[:PARTITION[:INDEX]]`.
 * @param {string} topic The topic or partition that stores it.
 * @param {string} position
 * @param {number} index Within a batch.
 */
export function messageId(topic, position, index = -1) {
  const partition = partitionIndex(topic);
  return index >= 0 ? `${position}:${partition}:${index}` : partition >= 0 ? `${position}:${partition}` : position;
}

/**
 * An input's pattern for the ids of one topic or partition.
 * @param {string} topic
 */
export function idPattern(topic) {
  return `\\d+:\\d+(:(-1|${partitionIndex(topic)})(:\\d+)?)?`;
}

/**
 * @param {Topic} topic
 * @param {number} count
 */
export function partitionNames(topic, count) {
  return count === 0 ? [topic.name] : Array.from({ length: count }, (_, index) => `${topic.name}-partition-${index}`);
}

/**
 * The numbers of partitions, such as `0–3, 7`.
 * @param {string[]} names
 */
export function partitionRanges(names) {
  const all = [...new Set(names.map(partitionIndex))].sort((a, b) => a - b);
  return all.map((one, at) => (all[at - 1] !== one - 1 ? `, ${one}` : all[at + 1] !== one + 1 ? `–${one}` : "")).join("").slice(2);
}

/**
 * The broker decodes a subscription's name twice.
 * @param {Topic} topic
 * @param {string} subscription
 */
export function subscriptionPath(topic, subscription) {
  return `${topic.fullPath}/subscription/${pathOf(encodeURIComponent(subscription))}`;
}

/**
 * @param {string} page
 * @param {Record<string, string>} parameters
 */
export function address(page, parameters = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value !== "")).toString();
  return `#/${page}${query && "?"}${query}`;
}

/**
 * @param {string} topic
 * @param {string} label
 */
export function topicLink(topic, label = localName(topic)) {
  return h("a", { href: address("topic", { topic }) }, label);
}

/**
 * @param {string} topic
 * @param {string} subscription
 * @param {string} label
 */
export function subscriptionLink(topic, subscription, label = subscription) {
  return h("a", { href: address("subscription", { topic, subscription }) }, label);
}

/**
 * The links to a topic's namespace and, for a partition, to its topic.
 * @param {Topic} topic
 */
export function trailOf({ name, namespace }) {
  const parent = parentName(name);
  return [h("a", { href: address("topics", { namespace }) }, namespace), ...(parent ? [topicLink(parent)] : [])];
}
