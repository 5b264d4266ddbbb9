// Requests to the broker that served the console, and the types of their responses.

import { toBase64, utf8 } from "./bytes.js";
import { groups } from "./format.js";
import { parseTopic, partitionNames, pathOf, subscriptionPath } from "./names.js";

/** @typedef {import("./names.js").Topic} Topic */
/** @typedef {{role: string | null, superuser: boolean, tenants: string[], namespaces: string[], cluster: string, standalone: boolean, version: string}} Identity */
/** @typedef {{query: URLSearchParams, signal: AbortSignal, identity: Identity, replaceAddress: (address: string) => void}} Visit One visit to a page. */
/** @typedef {{producerName: string, address: string, clientVersion: string, accessMode: string, connectedSince: string}} ProducerStats */
/** @typedef {{consumerName: string, address: string, clientVersion: string, availablePermits: number, unackedMessages: number, msgOutCounter: number, blockedConsumerOnUnackedMsgs: boolean, lastAckedTimestamp: number}} ConsumerStats */
/** @typedef {{type: string, msgBacklog: number, msgOutCounter: number, isDurable: boolean, paused?: boolean, activeConsumerName?: string, nonContiguousDeletedMessagesRanges: number, consumers: ConsumerStats[]}} SubscriptionStats */
/** @typedef {{id: string, firstMessage: string, owner: string | null, ageMillis: number | null, timeoutMillis: number | null}} Transaction */
/** @typedef {{msgInCounter: number, msgOutCounter: number, storageSize: number, backlogSize: number, ownerBroker?: string, oldestTransaction?: Transaction, publishers: ProducerStats[], subscriptions: Record<string, SubscriptionStats>, partitions?: Record<string, TopicStats>}} TopicStats */
/** @typedef {{deadLetters?: number, deadLetterRate?: number, oldestDeadLetterAgeMillis?: number | null}} DeadLetterFigures Absent if there are none. */
/** @typedef {DeadLetterFigures & {rateIn: number, rateOut: number, throughputIn: number, throughputOut: number, ackRate: number, lag: number, oldestAgeMillis: number | null, storageBytes: number, producers: number, consumers: number, stalled: boolean}} Figures */
/** @typedef {Figures & {topic: string, name: string, address: string, client: string, broker: string}} Row Only the names that apply are set. */
/** @typedef {{count: number, rows: Row[]}} Rows */
/** @typedef {{id: string, version: string, uptimeSeconds: number | null, cpuPercent: number | null, memoryBytes: number | null, memoryLimitBytes: number | null, diskFreeBytes: number | null, diskTotalBytes: number | null, connections: number, loadedTopics: number, rateIn: number, rateOut: number}} Resources */
/** @typedef {{problems: {kind: string, blocksWrites: boolean, message: string}[], total: Figures, brokers: Resources[], stalled: Rows, topics: Rows, subscriptions: Rows, connections: Rows, producers: Rows}} Overview */

const ROOT = new URL("..", import.meta.url);
/** A browser opens six connections to a server. The others stay free for the user's next step. */
const CONCURRENT_REQUESTS = 4;
const TOKEN_KEY = `hulse.token:${ROOT.pathname}`;

/** Dispatches `unauthenticated` when the broker stops accepting the credentials, and `warning` with that of a change. */
export const session = new EventTarget();

/** @type {Record<string, string>} */
let credentials = {};

export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} reason
   */
  constructor(status, reason) {
    super(reason);
    this.status = status;
    // A missing permission can be a 401 too.
    this.isUnauthenticated = status === 401 && reason.startsWith("Authentication required");
  }
}

/**
 * Naming the method keeps invalid credentials from getting the anonymous role.
 * @param {string} method
 * @param {string} authorization
 */
function headersOf(method, authorization) {
  return { "X-Pulsar-Auth-Method-Name": method, Authorization: authorization };
}

/**
 * @param {Record<string, string>} headers
 * @returns {Promise<Identity>}
 */
async function authenticate(headers) {
  const identity = await send("GET", "hulse/identity", headers);
  credentials = headers;
  return identity;
}

/** Uses this tab's token, or else no credentials, or else the browser's certificate. */
export async function resume() {
  const token = sessionStorage.getItem(TOKEN_KEY);
  if (token) return signInWithToken(token);
  return authenticate({}).catch((error) => authenticate({ "X-Pulsar-Auth-Method-Name": "tls" }).catch(() => Promise.reject(error)));
}

/** @param {string} token */
export async function signInWithToken(token) {
  sessionStorage.removeItem(TOKEN_KEY);
  if (/[^!-~]/.test(token)) throw new Error("A token has only printable ASCII characters and no spaces.");
  const identity = await authenticate(headersOf("token", `Bearer ${token}`));
  sessionStorage.setItem(TOKEN_KEY, token);
  return identity;
}

/**
 * The password is kept only in memory.
 * @param {string} user
 * @param {string} password
 */
export function signInWithPassword(user, password) {
  sessionStorage.removeItem(TOKEN_KEY);
  return authenticate(headersOf("basic", `Basic ${toBase64(utf8(`${user}:${password}`))}`));
}

export function signOut() {
  sessionStorage.removeItem(TOKEN_KEY);
  credentials = {};
}

export function isSignedIn() {
  return "Authorization" in credentials;
}

/**
 * @param {string} method
 * @param {string} path
 * @param {Record<string, string>} headers
 * @param {RequestInit} options
 * @param {(warning: string) => void} [onWarning] Gets the text of the header `Warning`.
 * @returns {Promise<any>}
 */
async function send(method, path, headers, options = {}, onWarning) {
  const all = { ...headers, "X-Hulse-Forward": "true", "Content-Type": "application/json" };
  let response, text;
  try {
    response = await fetch(new URL(path, ROOT), { method, headers: all, redirect: "manual", cache: "no-store", ...options });
    text = await response.text();
  } catch (error) {
    options.signal?.throwIfAborted();
    const doubt = method === "GET" ? "" : " It may have made the change.";
    throw new Error(`The broker did not respond.${doubt}`, { cause: error });
  }
  if (response.type === "opaqueredirect") throw new Error("Another cluster serves this; open the console there.");
  if (response.ok) {
    const warning = response.headers.get("warning");
    if (warning) onWarning?.(warning.replace(/^199 hulse "|"$/g, ""));
    // A few policies are plain text.
    return text && response.headers.get("content-type")?.startsWith("text/") ? text : JSON.parse(text || "null");
  }
  const reason = response.headers.get("content-type") === "application/json" && text && JSON.parse(text).reason;
  throw new ApiError(response.status, reason || `The request failed with status ${response.status}.`);
}

/** @param {unknown} error */
function report(error) {
  if (error instanceof ApiError && error.isUnauthenticated) {
    session.dispatchEvent(new CustomEvent("unauthenticated", { detail: error }));
  }
  return Promise.reject(error);
}

/**
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {Record<string, string>} query
 * @param {(warning: string) => void} [onWarning] Is told if the response is incomplete.
 * @returns {Promise<any>}
 */
export function get(path, signal, query = {}, onWarning) {
  return send("GET", `${path}?${new URLSearchParams(query)}`, credentials, { signal }, onWarning).catch(report);
}

/**
 * @param {string} method
 * @param {string} path
 * @param {string} [body]
 * @returns {Promise<any>}
 */
export function change(method, path, body) {
  const announce = (/** @type {string} */ detail) => session.dispatchEvent(new CustomEvent("warning", { detail }));
  return send(method, path, credentials, { body }, announce).catch(report);
}

/**
 * @param {string} path
 * @param {unknown} [body]
 */
export function post(path, body) {
  return change("POST", path, JSON.stringify(body));
}

/**
 * The overview of a namespace, or of all for "".
 * @param {string} namespace
 * @param {AbortSignal} signal
 * @param {Record<string, string>} query
 * @returns {Promise<Overview>}
 */
export function overviewOf(namespace, signal, query) {
  return get(`hulse/overview${namespace && `/${pathOf(...namespace.split("/"))}`}`, signal, query);
}

/**
 * Turns a 404 into `null`.
 * @param {unknown} error
 */
export function orNull(error) {
  if (error instanceof ApiError && error.status === 404) return null;
  throw error;
}

/**
 * 0 if the topic is not partitioned.
 * @param {Topic} topic
 * @param {AbortSignal} signal
 * @returns {Promise<number>}
 */
export async function partitionCount(topic, signal) {
  return (await get(`admin/v2/${topic.fullPath}/partitions`, signal, { checkAllowAutoCreation: "false" })).partitions;
}

/**
 * Yields the partitions for a change to each, including those that were added since the page read their count.
 * A topic without partitions yields itself.
 * @param {{topic: Topic, partitions: number}} known
 * @returns {AsyncGenerator<{index: number, partition: Topic}>}
 */
export async function* currentPartitions({ topic, partitions }) {
  // Leaving the page must not stop the change halfway.
  const { signal } = new AbortController();
  let names = partitionNames(topic, partitions);
  for (let index = 0; index < names.length; index++) {
    yield { index, partition: parseTopic(names[index]) };
    if (partitions > 0 && index === names.length - 1) names = partitionNames(topic, await partitionCount(topic, signal));
  }
}

/**
 * @param {Topic} topic
 * @param {boolean} isPartitioned
 * @param {AbortSignal} signal
 * @param {boolean} perPartition
 * @returns {Promise<TopicStats>}
 */
export function stats(topic, isPartitioned, signal, perPartition = true) {
  const path = `admin/v2/${topic.fullPath}/${isPartitioned ? "partitioned-stats" : "stats"}`;
  return get(path, signal, { perPartition: String(perPartition) });
}

/**
 * The statistics of each partition in order, or of the topic if it has none.
 * @param {string} topic
 * @param {TopicStats} found
 */
export function partsOf(topic, found) {
  return Object.entries(found.partitions ?? { [topic]: found }).sort(([a], [b]) => a.length - b.length || (a < b ? -1 : 1));
}

/**
 * Each client with its part on every partition; Pulsar's totals merge different clients by their place in a list.
 * A client's connections to several brokers differ only in their ports. Namesakes on one partition stay apart.
 * @template {{consumerName?: string, producerName?: string, address: string, clientVersion: string}} C
 * @param {TopicStats} found
 * @param {(part: TopicStats) => C[]} listOf
 */
function clientsOf(found, listOf) {
  const keyOf = (/** @type {C} */ one) => JSON.stringify([one.consumerName ?? one.producerName, one.address?.replace(/:\d+$/, ""), one.clientVersion]);
  const all = partsOf("", found).flatMap(([partition, part]) => groups(listOf(part), keyOf).flatMap((namesakes) =>
    namesakes.sort((a, b) => (a.address < b.address ? -1 : 1)).map((one, index) => ({ ...one, partition, key: keyOf(one) + index }))));
  return groups(all, ({ key }) => key);
}

/** @param {TopicStats} found */
export function producersOf(found) {
  return clientsOf(found, (part) => part.publishers);
}

/**
 * @param {TopicStats} found
 * @param {string} subscription
 */
export function consumersOf(found, subscription) {
  return clientsOf(found, (part) => {
    const { consumers = [], type, activeConsumerName } = own(part.subscriptions, subscription) ?? {};
    return consumers.map((one) => ({ ...one, isActive: type === "Failover" && activeConsumerName === one.consumerName }));
  });
}

/**
 * Looks up a user's name in a JSON object, where `constructor` must not find the prototype's.
 * @template T
 * @param {Record<string, T>} object
 * @param {string} name
 */
export function own(object, name) {
  return Object.hasOwn(object, name) ? object[name] : undefined;
}

/**
 * @param {Identity} identity
 * @param {string} name A tenant, or one of its namespaces.
 */
export function administers({ superuser, tenants }, name) {
  return superuser || tenants.includes(name.split("/")[0]);
}

/** @param {unknown} error */
export function isDenial(error) {
  return error instanceof ApiError && [401, 403].includes(error.status);
}

/**
 * The identity has no grants, so this reads something that needs the same permission.
 * @param {Identity} identity
 * @param {Topic} topic
 * @param {AbortSignal} signal
 * @param {string} [subscription] Its name may be reserved for other roles.
 */
export async function mayConsume(identity, topic, signal, subscription) {
  if (administers(identity, topic.namespace)) return true;
  const path = subscription === undefined ? `${topic.fullPath}/subscriptions` : `${subscriptionPath(topic, subscription)}/properties`;
  return get(`admin/v2/${path}`, signal).then(() => true, (error) => !isDenial(error));
}

/**
 * @param {Topic} topic
 * @param {AbortSignal} signal
 */
export async function mayProduce(topic, signal) {
  return (await get("hulse/identity", signal, { topic: topic.name })).mayProduce !== false;
}

/**
 * Makes a request for each item, a few at a time.
 * @template T, R
 * @param {T[]} items
 * @param {(item: T) => Promise<R>} request
 */
export async function mapConcurrently(items, request) {
  /** @type {R[]} */
  const results = [];
  const waiting = items.entries();
  await Promise.all(Array.from({ length: CONCURRENT_REQUESTS }, async () => {
    for (const [index, item] of waiting) results[index] = await request(item);
  }));
  return results;
}
