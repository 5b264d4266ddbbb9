// Why a subscription or one of its messages waits.

import { get } from "./api.js";
import { badge, definitions, h, patch, section, submitting } from "./dom.js";
import { groups } from "./format.js";
import { messageId, partitionRanges, subscriptionLink } from "./names.js";
import { poll, refresh } from "./poll.js";
import { table } from "./table.js";

/** @typedef {{topic: string, message: string | null, reason: string, text: string}} Reason */

/** The reasons of `hulse why` that need no attention. */
const HEALTHY = ["caught-up", "acknowledged", "delivered", "delayed", "behind", "reading", "filtering", "filtered", "pending-ack", "aborted", "finishing", "after-abort", "after-connect", "after-redrive"];

/**
 * What partitions have in common if they wait for the same reason and consumers: all but the figures.
 * @param {Reason} one
 */
function causeOf({ reason, text }) {
  return `${reason} ${text.replace(/(\B'.*?'\B)|-?\d+( (?:ms|s|min|h)\b)?/g, "$1")}`;
}

/**
 * @param {Reason[]} all
 * @param {boolean} isPartitioned
 * @param {string} subscription
 */
function reasonsTable(all, isPartitioned, subscription) {
  const isHealthy = (/** @type {Reason} */ { reason }) => HEALTHY.includes(reason);
  const rows = isPartitioned ? groups(all, causeOf).sort(([a], [b]) => Number(isHealthy(a)) - Number(isHealthy(b))) : all.map((one) => [one]);
  const each = (/** @type {Reason[]} */ group) => definitions("facts", group.map(({ topic, message, text }) =>
    [subscriptionLink(topic, subscription, `Partition ${partitionRanges([topic])}`), message ? `${text} (message ${messageId(topic, message)})` : text]));
  return table([isPartitioned ? "Partitions" : "Message", "Reason", "Explanation"], rows, (group) => [
    isPartitioned ? partitionRanges(group.map(({ topic }) => topic)) : group[0].message ? messageId(group[0].topic, group[0].message) : "–",
    badge(group[0].reason, isHealthy(group[0]) ? "good" : "warn"),
    isPartitioned ? h("details", {}, h("summary", {}, group[0].text), each(group)) : group[0].text,
  ], "Nothing is waiting.");
}

/**
 * @param {import("./names.js").Topic} topic
 * @param {boolean} isPartitioned
 * @param {string} subscription
 * @param {AbortSignal} signal
 */
export function whySection(topic, isPartitioned, subscription, signal) {
  const [errors, reasons] = [h("div"), h("div")];
  const input = h("input", { type: "search", "aria-label": "Message to explain", placeholder: isPartitioned ? "LEDGER:ENTRY:PARTITION" : "LEDGER:ENTRY" });
  let message = "";
  poll(signal, errors, async () => {
    /** @type {Reason[]} */
    const all = await get(`hulse/why/${topic.fullPath}`, signal, message ? { subscription, message } : { subscription });
    patch(reasons, reasonsTable(all, isPartitioned, subscription));
  });
  const explain = submitting(() => {
    message = input.value.trim();
    patch(reasons);
    refresh();
  });
  return section("Why", h("form", { class: "controls", submit: explain }, input, h("button", {}, "Explain")), errors, reasons);
}
