// One subscription: why it waits, its lag, consumers, ack holes and unacknowledged messages.

import { ackHoles } from "./ack-holes.js";
import { get, own, partitionCount, stats } from "./api.js";
import { Chart } from "./chart.js";
import { openPause, openRedrive, openRelease, openReset, openSkip } from "./cursor.js";
import { badge, button, definitions, failure, h, heading, note, patch, section, submitting } from "./dom.js";
import { duration, number } from "./format.js";
import { lagOf } from "./lag.js";
import { openDeleteSubscription } from "./manage.js";
import { messagesSection } from "./messages.js";
import { localName, parentName, parseTopic, subscriptionLink, topicLink, trailOf } from "./names.js";
import { Rates, poll, refresh } from "./poll.js";
import { table } from "./table.js";
import { transactionsSection } from "./transactions.js";

/** @typedef {{topic: string, subscription: import("./api.js").SubscriptionStats}} Part A partition's part of a subscription. */
/** @typedef {{topic: string, message: string | null, reason: string, text: string}} Reason */

/** The reasons of `hulse why` that need no attention. */
const HEALTHY = ["caught-up", "acknowledged", "delivered", "delayed", "behind", "reading", "filtering", "filtered", "pending-ack", "aborted", "finishing", "copy-in-progress", "after-redrive"];

/**
 * @param {import("./names.js").Topic} topic
 * @param {boolean} isPartitioned
 * @param {string} subscription
 * @param {AbortSignal} signal
 */
function whySection(topic, isPartitioned, subscription, signal) {
  const [errors, reasons] = [h("div"), h("div")];
  const input = h("input", { type: "search", "aria-label": "Message to explain", placeholder: isPartitioned ? "LEDGER:ENTRY:PARTITION" : "LEDGER:ENTRY" });
  let message = "";
  poll(signal, errors, async () => {
    /** @type {Reason[]} */
    const all = await get(`hulse/why/${topic.fullPath}`, signal, message ? { subscription, message } : { subscription });
    patch(reasons, table([isPartitioned ? "Partition and message" : "Message", "Reason", "Explanation"], all, (one) => [
      [isPartitioned && `${localName(one.topic)} `, one.message ?? "–"],
      badge(one.reason, HEALTHY.includes(one.reason) ? "good" : "warn"),
      one.text,
    ], "Nothing is waiting."));
  });
  const explain = submitting(() => {
    message = input.value.trim();
    patch(reasons);
    refresh();
  });
  return section("Why", h("form", { class: "controls", submit: explain }, input, h("button", {}, "Explain")), errors, reasons);
}

/**
 * @param {Part[]} parts
 * @param {boolean} isPartitioned
 */
function consumersTable(parts, isPartitioned) {
  const all = parts.flatMap((part) => part.subscription.consumers.map((one) => ({ one, ...part })));
  const headings = ["Consumer", "Address", "Client", "#Permits", "#Unacknowledged", "#Delivered", "#Last ack"];
  return table(headings, all, ({ one, topic, subscription }) => [
    [
      one.consumerName || "(unnamed)",
      isPartitioned && badge(topic.slice(topic.lastIndexOf("partition-"))),
      subscription.type === "Failover" && subscription.activeConsumerName === one.consumerName && badge("active", "good"),
      one.availablePermits <= 0 && badge("no permits", "warn"),
      one.blockedConsumerOnUnackedMsgs && badge("blocked", "bad"),
    ],
    one.address,
    one.clientVersion,
    number(one.availablePermits),
    number(one.unackedMessages),
    number(one.msgOutCounter),
    one.lastAckedTimestamp > 0 ? `${duration(Math.max(0, Date.now() - one.lastAckedTimestamp))} ago` : "–",
  ], "No consumer is connected.");
}

/**
 * @param {Part[]} parts
 * @param {string} name
 */
function partitionsTable(parts, name) {
  return table(["Partition", "#Backlog (entries)", "#Ack holes"], parts, ({ topic, subscription }) => [
    subscriptionLink(topic, name, localName(topic)),
    number(subscription.msgBacklog),
    number(subscription.nonContiguousDeletedMessagesRanges),
  ], "");
}

/** @param {import("./lag.js").Lag} lag */
function timeToDrain({ messages, drainRate, publishRate }) {
  if (messages === 0) return "caught up";
  return drainRate > publishRate ? duration((messages / (drainRate - publishRate)) * 1000) : "not shrinking";
}

/** @param {import("./api.js").Visit} visit */
export async function subscriptionPage({ query, signal, identity }) {
  const [topic, name] = [parseTopic(query.get("topic") ?? ""), query.get("subscription") ?? ""];
  const partitions = await partitionCount(topic, signal);
  const isPartitioned = partitions > 0;
  const [errors, lagErrors, holeErrors, tiles, transactions, consumers, holes] = Array.from({ length: 7 }, () => h("div"));
  const [rateChart, lagChart, rates] = [new Chart("Messages per second"), new Chart("Lag in messages"), new Rates()];
  /** @type {import("./lag.js").Lag | undefined} */
  let lag;
  /** @type {string | undefined} */
  let type;
  let isPaused = false;
  const cursor = { topic, partitions, subscription: name };
  const pause = button("Pause…", () => openPause(cursor, isPaused));
  const showTiles = () => patch(tiles, definitions("tiles", [
    ["Type", [type ?? "–", isPaused && badge("paused", "warn")]],
    ["Lag (messages)", lag ? `${lag.guessed > 0 ? "about " : ""}${number(lag.messages)}` : "–"],
    ["In flight", number(lag?.inFlight)],
    ["Oldest", duration(lag?.oldestAgeMillis)],
    ["Time to catch up", lag?.stalled ? badge("stalled", "bad") : lag ? timeToDrain(lag) : "–"],
  ]));
  showTiles();

  const read = async () => {
    const found = await stats(topic, isPartitioned, signal);
    const total = own(found.subscriptions, name);
    if (!total) throw new Error(`${topic.name} has no subscription '${name}'.`);
    return { found, total };
  };
  poll(signal, errors, async () => {
    const { found, total } = await read();
    type = total.type === "None" ? undefined : total.type;
    isPaused = total.paused === true;
    pause.textContent = isPaused ? "Resume…" : "Pause…";
    showTiles();
    rateChart.add([["Published", rates.of("in", found.msgInCounter)], ["Delivered", rates.of("out", total.msgOutCounter)], ["Acknowledged", lag?.drainRate]]);
    const parts = Object.entries(found.partitions ?? { [topic.name]: found })
      .sort(([a], [b]) => a.length - b.length || (a < b ? -1 : 1))
      .flatMap(([partition, { subscriptions }]) => {
        const subscription = own(subscriptions, name);
        return subscription ? [{ topic: partition, subscription }] : [];
      });
    patch(transactions, transactionsSection(topic.name, found, identity.superuser));
    patch(consumers, consumersTable(parts, isPartitioned));
    if (isPartitioned) patch(holes, partitionsTable(parts, name), note("Open a partition to see its holes."));
  });
  if (topic.isPersistent) {
    poll(signal, lagErrors, async () => {
      lag = (await lagOf(topic, signal, name)).get(name);
      lagChart.add([["Deliverable", lag?.deliverable], ["In flight", lag?.inFlight], ["Delayed", lag?.delayed], ["In backoff", lag?.resting]]);
      showTiles();
    });
  }
  if (topic.isPersistent && !isPartitioned) {
    poll(signal, holeErrors, async () => patch(holes, ackHoles(await get(`admin/v2/${topic.fullPath}/internalStats`, signal), name)));
  }
  lagChart.element.append(lagErrors);

  return [
    heading([...trailOf(topic), topicLink(topic.name)], name,
      topic.isPersistent && [
        pause,
        button("Reset…", () => openReset(cursor)),
        button("Skip…", () => openSkip(cursor)),
        button("Release…", () => openRelease(cursor)),
        !parentName(topic.name) && button("Redrive…", () => openRedrive(cursor)),
      ],
      button("Delete…", () => read().then(({ total }) => openDeleteSubscription(topic, name, total), (error) => patch(errors, failure(error))))),
    errors,
    tiles,
    transactions,
    whySection(topic, isPartitioned, name, signal),
    h("div", { class: "columns" }, rateChart.element, topic.isPersistent && lagChart.element),
    section("Consumers", consumers),
    topic.isPersistent && section("Ack holes", holeErrors, holes),
    topic.isPersistent && messagesSection(topic, partitions, name, signal),
  ];
}
