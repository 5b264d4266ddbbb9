// The mistakes of applications that the brokers have seen.

import { get, orNull } from "./api.js";
import { badge, h, note, patch, reasonOf, section } from "./dom.js";
import { counted, duration, number } from "./format.js";
import { shortName, subscriptionLink, topicLink } from "./names.js";
import { poll } from "./poll.js";
import { plainTable } from "./table.js";

/** @typedef {{name: string, version: string, address: string}} Client */
/** @typedef {{code: string, topic: string, subscription: string | null, client: Client | null, count: number, lastSeen: number, text: string, advice: string}} Warning */

const OVERVIEW_ROWS = 10;
const TOPIC_ROWS = 50;

/** @param {string} advice Backticks enclose code. */
function withCode(advice) {
  return advice.split("`").map((part, index) => (index % 2 === 1 ? h("code", {}, part) : part));
}

/** @param {Client | null} client */
function clientCell(client) {
  return client ? [client.name || "(unnamed)", h("div", { class: "aside" }, client.version), h("div", { class: "aside" }, client.address)] : "–";
}

/**
 * @param {Warning[]} all The latest first.
 * @param {boolean} showsTopics
 */
function warningsSection(all, showsTopics) {
  // Ordered by time, the warnings that recur would change places with every update.
  const keyOf = (/** @type {Warning} */ one) => [one.topic, one.code, one.subscription, one.client?.name].join(" ");
  const shown = all.slice(0, showsTopics ? OVERVIEW_ROWS : TOPIC_ROWS).sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
  const headings = ["Warning", ...(showsTopics ? ["Topic"] : []), "Subscription", "Client", "#Count", "#Last seen"];
  const rows = shown.map((one) => [
    [badge(one.code, "warn"), h("p", {}, one.text), h("details", { class: "aside" }, h("summary", {}, "Advice"), withCode(one.advice))],
    ...(showsTopics ? [topicLink(one.topic, shortName(one.topic))] : []),
    one.subscription === null ? "–" : subscriptionLink(one.topic, one.subscription),
    clientCell(one.client),
    number(one.count),
    `${duration(Math.max(0, Date.now() - one.lastSeen))} ago`,
  ]);
  return section("Warnings", plainTable(headings, rows), all.length > shown.length && note(`The latest ${shown.length} of ${counted(all.length, "warning")}.`));
}

/**
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {boolean} showsTopics
 * @param {(warning: Warning) => boolean} isWanted
 */
function follow(path, signal, showsTopics, isWanted = () => true) {
  const [errors, content] = [h("div"), h("div")];
  poll(signal, errors, async () => {
    let incomplete = "";
    const onWarning = (/** @type {string} */ text) => { incomplete = text; };
    // The page itself says if its topic or namespace does not exist.
    /** @type {Warning[] | null} */
    const all = await get(`hulse/warnings${path && "/"}${path}`, signal, {}, onWarning).catch(orNull).catch((cause) => {
      throw new Error(`The warnings cannot be read: ${reasonOf(cause)}`, { cause });
    });
    const wanted = all?.filter(isWanted) ?? [];
    patch(content, wanted.length > 0 && warningsSection(wanted, showsTopics), incomplete !== "" && note(`A broker did not answer: ${incomplete}.`));
  });
  return h("div", { class: "warnings" }, errors, content);
}

/**
 * An element with the latest warnings of many topics. It is empty while there are none.
 * @param {string} path Of a namespace, or "" for the cluster.
 * @param {AbortSignal} signal
 */
export function overviewWarnings(path, signal) {
  return follow(path, signal, true);
}

/**
 * The same for one topic.
 * @param {import("./names.js").Topic} topic
 * @param {AbortSignal} signal
 * @param {string} [subscription] Leaves out the warnings about the other subscriptions.
 */
export function topicWarnings(topic, signal, subscription) {
  return follow(topic.fullPath, signal, false, (one) => subscription === undefined || one.subscription === null || one.subscription === subscription);
}
