// One topic: its rates, subscriptions, producers, partitions, messages and schema.

import { administers, consumersOf, get, mayConsume, mayProduce, orNull, partitionCount, partsOf, producersOf, stats } from "./api.js";
import { Chart, SERIES_MAX } from "./chart.js";
import { deadLetterFigures } from "./dead-letter-figures.js";
import { badge, button, definitions, failure, fill, h, heading, patch, section } from "./dom.js";
import { duration, number, size, sum } from "./format.js";
import { followHistory } from "./history.js";
import { prettyOrPlain } from "./json.js";
import { lagOf } from "./lag.js";
import { openCreateSubscription, openDeleteTopic } from "./manage.js";
import { messagesSection } from "./messages.js";
import { address, parentName, parseTopic, partitionRanges, subscriptionLink, topicLink, trailOf } from "./names.js";
import { Rates, poll } from "./poll.js";
import { openPublish } from "./publish.js";
import { table } from "./table.js";
import { transactionsSection } from "./transactions.js";
import { topicWarnings } from "./warnings.js";

/** @typedef {import("./api.js").TopicStats} TopicStats */
/** @typedef {import("./lag.js").Lag} Lag */

/**
 * @param {string} topic
 * @param {TopicStats} found
 * @param {Map<string, Lag>} lags
 */
function subscriptionsTable(topic, found, lags) {
  const headings = ["Subscription", "Type", "#Consumers", "#Lag (messages)", "#In flight", "#Oldest", "#Acks/s", "#Ack holes", "#Dead letters"];
  return table(headings, Object.entries(found.subscriptions), ([name, one]) => [
    [subscriptionLink(topic, name), lags.get(name)?.stalled && badge("stalled", "bad"), !one.isDurable && badge("non-durable"), one.consumers.length === 0 && badge("no consumer", "warn")],
    one.type === "None" ? "–" : one.type,
    number(consumersOf(found, name).length),
    number(lags.get(name)?.messages),
    number(lags.get(name)?.inFlight),
    duration(lags.get(name)?.oldestAgeMillis),
    number(lags.get(name)?.drainRate),
    number(one.nonContiguousDeletedMessagesRanges),
    deadLetterFigures(lags.get(name)),
  ], "This topic has no subscriptions.");
}

/** @param {TopicStats} found */
function producersTable(found) {
  return table(["Producer", ...(found.partitions ? ["Partitions"] : []), "Access mode", "Address", "Client", "Connected since"], producersOf(found), (group) => {
    const [[one], ranges] = [group, found.partitions ? [partitionRanges(group.map(({ partition }) => partition))] : []];
    return [one.producerName, ...ranges, one.accessMode, one.address, one.clientVersion, one.connectedSince];
  }, "No producer is connected.");
}

/** @param {[string, TopicStats][]} all */
function partitionsTable(all) {
  return table(["Partition", "Broker", "#Published", "#Backlog (entries)", "#Storage"], all, ([name, one]) => [
    topicLink(name),
    one.ownerBroker,
    number(one.msgInCounter),
    number(sum(Object.values(one.subscriptions), (subscription) => subscription.msgBacklog)),
    size(one.storageSize),
  ], "All partitions have been deleted.");
}

/**
 * The subscriptions with the largest lag, by name so that they keep their colors.
 * @param {Map<string, Lag>} lags
 * @returns {[string, number][]}
 */
function largest(lags) {
  const top = [...lags.values()].sort((a, b) => b.messages - a.messages).slice(0, SERIES_MAX);
  return top.sort((a, b) => (a.subscription < b.subscription ? -1 : 1)).map((lag) => [lag.subscription, lag.messages]);
}

/** @param {import("./api.js").Visit} visit */
export async function topicPage({ query, signal, identity }) {
  const topic = parseTopic(query.get("topic") ?? "");
  const partitions = await partitionCount(topic, signal);
  const [isConsumer, isProducer] = await Promise.all([mayConsume(identity, topic, signal), mayProduce(topic, signal)]);
  const [errors, lagErrors, schemaErrors, tiles, transactions, subscriptions, producers, partitionRows, schemaBox] = Array.from({ length: 9 }, () => h("div"));
  const [rateChart, lagChart, rates] = [new Chart("Messages per second"), new Chart("Lag in messages"), new Rates()];
  /** @type {Map<string, Lag>} */
  let lags = new Map();
  /** @type {TopicStats | undefined} */
  let found;

  poll(signal, errors, async () => {
    found = await stats(topic, partitions > 0, signal);
    const [rateIn, rateOut] = [rates.of("in", found.msgInCounter), rates.of("out", found.msgOutCounter)];
    rateChart.add([["Published", rateIn], ["Delivered", rateOut]]);
    patch(tiles, definitions("tiles", [
      ["Published/s", number(rateIn)],
      ["Delivered/s", number(rateOut)],
      ["Backlog", size(found.backlogSize)],
      ["Storage", size(found.storageSize)],
      partitions > 0 ? ["Partitions", number(partitions)] : ["Broker", h("div", { class: "address" }, found.ownerBroker)],
    ]));
    patch(subscriptions, subscriptionsTable(topic.name, found, lags));
    patch(transactions, transactionsSection(topic.name, found, identity.superuser));
    patch(producers, producersTable(found));
    patch(partitionRows, partitionsTable(partsOf(topic.name, found)));
  });
  if (topic.isPersistent) {
    poll(signal, lagErrors, async () => {
      lags = await lagOf(topic, signal);
      lagChart.add(largest(lags));
      if (found) patch(subscriptions, subscriptionsTable(topic.name, found, lags));
    });
  }
  lagChart.element.append(lagErrors);
  rateChart.element.append(followHistory(topic.fullPath, signal, (past, names) => {
    rateChart.backfill([["Published", past("rateIn")], ["Delivered", past("rateOut")]]);
    lagChart.backfill(names.map((name) => [name, past("lag", name)]));
  }));

  /** @type {(work: (schema: import("./schema.js").Schema | null) => void) => Promise<void>} */
  const withSchema = (work) => get(`admin/v2/schemas/${topic.path}/schema`, signal).catch(orNull).then(work)
    .then(() => fill(schemaErrors), (error) => fill(schemaErrors, failure(error)));
  withSchema((schema) => schema && fill(schemaBox, section("Schema",
    h("details", {}, h("summary", {}, `${schema.type}, version ${schema.version}`), h("pre", {}, prettyOrPlain(schema.data) || "This type has no definition.")))));

  return [
    heading([...trailOf(topic), ...(topic.isPersistent ? [] : ["non-persistent"])], topic.local,
      administers(identity, topic.namespace) && !parentName(topic.name) && [
        h("a", { class: "button", href: address("policies", { topic: topic.name }) }, "Policies"),
        h("a", { class: "button", href: address("permissions", { topic: topic.name }) }, "Permissions"),
        button("Delete…", () => stats(topic, partitions > 0, signal)
          .then((latest) => openDeleteTopic(topic, partitions, latest), (error) => patch(errors, failure(error)))),
      ],
      topic.isPersistent && isConsumer && button("Create subscription…", () => openCreateSubscription(topic)),
      isProducer && button("Publish…", () => withSchema((schema) => openPublish(topic, schema)), "primary")),
    errors,
    schemaErrors,
    tiles,
    transactions,
    topicWarnings(topic, signal),
    h("div", { class: "split" },
      h("div", {}, topic.isPersistent && messagesSection(topic, partitions, undefined, isConsumer, signal), section("Subscriptions", subscriptions)),
      h("div", { class: "columns" }, rateChart.element, topic.isPersistent && lagChart.element)),
    partitions > 0 && section("Partitions", partitionRows),
    section("Producers", producers),
    schemaBox,
  ];
}
