// What needs attention, the totals, the brokers' resources, and the first topics and subscriptions.

import { overviewOf } from "./api.js";
import { Chart } from "./chart.js";
import { deadLetterFigures } from "./dead-letter-figures.js";
import { badge, definitions, h, heading, note, patch, section } from "./dom.js";
import { counted, duration, number, size, sum } from "./format.js";
import { followHistory } from "./history.js";
import { pathOf, shortName, subscriptionLink, topicLink } from "./names.js";
import { poll, refresh } from "./poll.js";
import { scopeOf } from "./scope.js";
import { RankedTable, table } from "./table.js";
import { overviewWarnings } from "./warnings.js";

/** @typedef {import("./api.js").Overview} Overview */
/** @typedef {import("./api.js").Row} Row */

const ROWS = 10;

/**
 * @param {import("./api.js").Rows} rows
 * @param {string} noun
 */
export function omitted({ count, rows }, noun) {
  return count > rows.length && note(`The first ${number(rows.length)} of ${counted(count, noun)}.`);
}

/**
 * @param {number | null} part
 * @param {number | null} whole
 */
function share(part, whole) {
  return part === null ? "–" : `${size(part)}${whole === null ? "" : ` of ${size(whole)}`}`;
}

/** @param {Overview} overview */
function problemsOf({ problems, stalled }) {
  if (problems.length + stalled.count === 0) return h("p", { class: "good" }, "Nothing needs attention.");
  return [
    ...problems.map(({ blocksWrites, message }) => h("p", { class: blocksWrites ? "failure" : "warning" }, blocksWrites && "Publishing is blocked: ", message)),
    stalled.count > 0 && table(["Stalled subscription", "Topic", "#Lag (messages)", "#Oldest", "#Consumers", "#Dead letters"], stalled.rows, (row) => [
      [subscriptionLink(row.topic, row.name), badge("stalled", "bad")],
      topicLink(row.topic, shortName(row.topic)),
      number(row.lag),
      duration(row.oldestAgeMillis),
      number(row.consumers),
      deadLetterFigures(row),
    ], ""),
    omitted(stalled, "stalled subscription"),
  ];
}

/** @param {Overview} overview */
function tilesOf({ total, brokers }) {
  const [only] = brokers.length === 1 ? brokers : [];
  return definitions("tiles", [
    ["Published/s", number(total.rateIn)],
    ["Delivered/s", number(total.rateOut)],
    ["Lag (messages)", number(total.lag)],
    ["Stored", size(total.storageBytes)],
    ["Disk free", typeof only?.diskFreeBytes === "number" && size(only.diskFreeBytes)],
    ["Memory", brokers.length > 0 && size(sum(brokers, (broker) => broker.memoryBytes ?? 0))],
  ]);
}

/** @param {Overview} overview */
function brokersTable({ brokers }) {
  const hasDisk = brokers.some((broker) => broker.diskFreeBytes !== null);
  const headings = ["Broker", "#CPU (% of a core)", "#Memory", ...(hasDisk ? ["#Disk free"] : []), "#Connections", "#Loaded topics", "#Uptime"];
  return table(headings, brokers, (one) => [
    one.id,
    number(one.cpuPercent),
    share(one.memoryBytes, one.memoryLimitBytes),
    ...(hasDisk ? [share(one.diskFreeBytes, one.diskTotalBytes)] : []),
    number(one.connections),
    number(one.loadedTopics),
    duration(one.uptimeSeconds === null ? null : one.uptimeSeconds * 1000),
  ], "No broker has answered.");
}

/** @param {Row} row */
function topicCells(row) {
  const name = [topicLink(row.topic, shortName(row.topic)), row.stalled && badge("stalled", "bad")];
  return [name, number(row.lag), number(row.rateIn), number(row.rateOut), size(row.storageBytes)];
}

/** @param {Row} row */
function subscriptionCells(row) {
  const name = [subscriptionLink(row.topic, row.name), row.stalled && badge("stalled", "bad"), h("div", { class: "aside" }, shortName(row.topic))];
  return [name, number(row.lag), duration(row.oldestAgeMillis), number(row.ackRate), number(row.consumers), deadLetterFigures(row)];
}

/** @param {import("./api.js").Visit} visit */
export async function overviewPage(visit) {
  const { namespace, whyNone, fields } = await scopeOf(visit, "overview", true);
  if (namespace === undefined) return [heading([], "Overview", fields), note(whyNone)];
  const [errors, tiles, brokers, topicRows, subscriptionRows] = Array.from({ length: 5 }, () => h("div"));
  const problems = h("div", {}, note("Measuring…"));
  const [rateChart, lagChart] = [new Chart("Messages per second"), new Chart("Lag in messages")];
  const topics = new RankedTable([["Topic", "name"], ["#Lag", "lag"], ["#In/s", "rateIn"], ["#Out/s", "rateOut"], ["#Storage", "storageBytes"]], "rateIn", refresh);
  const subscriptions = new RankedTable([["Subscription", "name"], ["#Lag", "lag"], ["#Oldest", "oldestAgeMillis"], ["#Acks/s", "ackRate"],
    ["#Consumers", "consumers"], ["#Dead letters"]], "lag", refresh);
  const path = namespace && pathOf(...namespace.split("/"));
  rateChart.element.append(followHistory(path, visit.signal, (past) => {
    rateChart.backfill([["Published", past("rateIn")], ["Delivered", past("rateOut")], ["Acknowledged", past("ackRate")]]);
    lagChart.backfill([["All subscriptions", past("lag")]]);
  }));
  poll(visit.signal, errors, async () => {
    const found = await overviewOf(namespace, visit.signal, { topics: topics.sort, subscriptions: subscriptions.sort, limit: String(ROWS) });
    patch(problems, problemsOf(found));
    patch(tiles, tilesOf(found));
    patch(brokers, namespace === "" && section("Brokers", brokersTable(found)));
    rateChart.add([["Published", found.total.rateIn], ["Delivered", found.total.rateOut], ["Acknowledged", found.total.ackRate]]);
    lagChart.add([["All subscriptions", found.total.lag]]);
    patch(topicRows, topics.render(found.topics.rows.map(topicCells), "No topic has been used yet."), omitted(found.topics, "topic"));
    patch(subscriptionRows, subscriptions.render(found.subscriptions.rows.map(subscriptionCells), "No subscription has been used yet."),
      omitted(found.subscriptions, "subscription"));
  });
  return [
    heading([], "Overview", fields),
    errors,
    section("Problems", problems),
    tiles,
    overviewWarnings(path, visit.signal),
    h("div", { class: "columns" }, rateChart.element, lagChart.element),
    h("div", { class: "columns top" }, section("Subscriptions", subscriptionRows), section("Topics", topicRows)),
    brokers,
  ];
}
