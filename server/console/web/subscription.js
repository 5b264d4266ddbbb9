// One subscription: why it waits, its lag, consumers, ack holes, unacknowledged messages and dead letters.

import { ackHoles } from "./ack-holes.js";
import { consumersOf, get, mayConsume, mayProduce, own, partitionCount, partsOf, stats } from "./api.js";
import { Chart } from "./chart.js";
import { openPause, openRelease, openReset, openSkip } from "./cursor.js";
import { deadLetterFigures } from "./dead-letter-figures.js";
import { deadLettersSection } from "./dead-letters.js";
import { badge, button, definitions, failure, h, heading, note, patch, section } from "./dom.js";
import { duration, number, sum } from "./format.js";
import { followHistory } from "./history.js";
import { lagOf } from "./lag.js";
import { openDeleteSubscription } from "./manage.js";
import { messagesSection } from "./messages.js";
import { localName, parseTopic, partitionRanges, subscriptionLink, topicLink, trailOf } from "./names.js";
import { Rates, poll } from "./poll.js";
import { retryPolicySection } from "./retry-policy.js";
import { table } from "./table.js";
import { transactionsSection } from "./transactions.js";
import { topicWarnings } from "./warnings.js";
import { whySection } from "./why.js";

/** @typedef {{topic: string, subscription: import("./api.js").SubscriptionStats}} Part A partition's part of a subscription. */

/**
 * @param {ReturnType<typeof consumersOf>} consumers
 * @param {boolean} isPartitioned
 */
function consumersTable(consumers, isPartitioned) {
  const ranges = (/** @type {{partition: string}[]} */ some) => partitionRanges(some.map(({ partition }) => partition));
  const headings = ["Consumer", ...(isPartitioned ? ["Partitions"] : []), "Address", "Client", "#Permits", "#Unacknowledged", "#Delivered", "#Last ack"];
  return table(headings, consumers, (group) => {
    /** @type {(text: string, kind: "good" | "warn" | "bad", some: typeof group) => import("./dom.js").Item} */
    const mark = (text, kind, some) => some.length > 0 && badge(some.length < group.length ? `${text} on ${ranges(some)}` : text, kind);
    const lastAck = Math.max(...group.map((one) => one.lastAckedTimestamp));
    return [
      [
        group[0].consumerName || "(unnamed)",
        mark("active", "good", group.filter((one) => one.isActive)),
        mark("no permits", "warn", group.filter((one) => one.availablePermits <= 0)),
        mark("blocked", "bad", group.filter((one) => one.blockedConsumerOnUnackedMsgs)),
      ],
      ...(isPartitioned ? [ranges(group)] : []),
      [...new Set(group.map((one) => one.address))].join(", "),
      group[0].clientVersion,
      number(sum(group, (one) => one.availablePermits)),
      number(sum(group, (one) => one.unackedMessages)),
      number(sum(group, (one) => one.msgOutCounter)),
      lastAck > 0 ? `${duration(Math.max(0, Date.now() - lastAck))} ago` : "–",
    ];
  }, "No consumer is connected.");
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
  const [isConsumer, isProducer] = await Promise.all([mayConsume(identity, topic, signal, name), mayProduce(topic, signal)]);
  const isPartitioned = partitions > 0;
  const [errors, lagErrors, holeErrors, tiles, transactions, consumers, holes] = Array.from({ length: 7 }, () => h("div"));
  const [rateChart, lagChart, rates] = [new Chart("Messages per second"), new Chart("Lag in messages"), new Rates()];
  /** @type {import("./lag.js").Lag | undefined} */
  let lag;
  /** @type {string | undefined} */
  let type;
  let isPaused = false;
  const cursor = { topic, partitions, subscription: name };
  const pause = button("Pause delivery…", () => openPause(cursor, isPaused));
  const showTiles = () => patch(tiles, definitions("tiles", [
    ["Type", [type ?? "–", isPaused && badge("paused", "warn")]],
    ["Lag (messages)", lag ? `${lag.guessed > 0 ? "about " : ""}${number(lag.messages)}` : "–"],
    ["In flight", number(lag?.inFlight)],
    ["Oldest", duration(lag?.oldestAgeMillis)],
    ["Time to catch up", lag?.stalled ? badge("stalled", "bad") : lag ? timeToDrain(lag) : "–"],
    ["Dead letters", deadLetterFigures(lag)],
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
    pause.textContent = isPaused ? "Resume delivery…" : "Pause delivery…";
    showTiles();
    rateChart.add([["Published", rates.of("in", found.msgInCounter)], ["Delivered", rates.of("out", total.msgOutCounter)], ["Acknowledged", lag?.drainRate]]);
    const parts = partsOf(topic.name, found).flatMap(([partition, { subscriptions }]) => {
      const subscription = own(subscriptions, name);
      return subscription ? [{ topic: partition, subscription }] : [];
    });
    patch(transactions, transactionsSection(topic.name, found, identity.superuser));
    patch(consumers, consumersTable(consumersOf(found, name), isPartitioned));
    if (isPartitioned) patch(holes, partitionsTable(parts, name), note("Open a partition to see its holes."));
  });
  if (topic.isPersistent) {
    poll(signal, lagErrors, async () => {
      lag = (await lagOf(topic, signal, name)).get(name);
      lagChart.add([["Total", lag?.messages], ["Deliverable", lag?.deliverable], ["In flight", lag?.inFlight], ["Delayed", lag?.delayed], ["In backoff", lag?.resting]]);
      showTiles();
    });
  }
  if (topic.isPersistent && !isPartitioned) {
    poll(signal, holeErrors, async () => patch(holes, ackHoles(await get(`admin/v2/${topic.fullPath}/internalStats`, signal), topic.name, name)));
  }
  lagChart.element.append(lagErrors);
  rateChart.element.append(followHistory(topic.fullPath, signal, (past) => {
    rateChart.backfill([["Published", past("rateIn")], ["Delivered", past("rateOut", name)], ["Acknowledged", past("ackRate", name)]]);
    lagChart.backfill([["Total", past("lag", name)]]);
  }));

  return [
    heading([...trailOf(topic), topicLink(topic.name)], name,
      topic.isPersistent && isConsumer && [
        pause,
        button("Reset…", () => openReset(cursor)),
        button("Skip…", () => openSkip(cursor)),
        button("Release…", () => openRelease(cursor)),
      ],
      isConsumer && button("Delete…", () => read().then(({ found }) => openDeleteSubscription(topic, name, found), (error) => patch(errors, failure(error))))),
    errors,
    tiles,
    transactions,
    h("div", { class: "split" },
      h("div", {}, whySection(topic, isPartitioned, name, signal), topicWarnings(topic, signal, name),
        topic.isPersistent && messagesSection(topic, partitions, name, isConsumer, signal)),
      h("div", { class: "columns" }, rateChart.element, topic.isPersistent && lagChart.element)),
    topic.isPersistent && h("div", { class: "split" },
      h("div", {}, deadLettersSection(cursor, isConsumer, isProducer, signal)),
      retryPolicySection(cursor, isConsumer, signal)),
    section("Consumers", consumers),
    topic.isPersistent && section("Ack holes", holeErrors, holes),
  ];
}
