// Connections and producers.

import { overviewOf } from "./api.js";
import { h, heading, note, patch, section } from "./dom.js";
import { number, size } from "./format.js";
import { shortName, topicLink } from "./names.js";
import { omitted } from "./overview.js";
import { poll, refresh } from "./poll.js";
import { scopeOf } from "./scope.js";
import { RankedTable } from "./table.js";

const ROWS = 100;

/** @param {import("./api.js").Visit} visit */
export async function clientsPage(visit) {
  const { namespace, whyNone, fields } = await scopeOf(visit, "clients", true);
  if (namespace === undefined) return [heading([], "Clients", fields), note(whyNone)];
  const [connectionRows, producerRows] = Array.from({ length: 2 }, () => h("div", {}, note("Measuring…")));
  const errors = h("div");
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "Filter by address, client or name", input: refresh });
  const connections = new RankedTable([["Address", "name"], ["Client"], ["Broker"], ["#Producers", "producers"], ["#Consumers", "consumers"],
    ["#In/s", "rateIn"], ["#Out/s", "rateOut"]], "rateIn", refresh);
  const producers = new RankedTable([["Topic", "name"], ["Producer"], ["Address"], ["Client"], ["#In/s", "rateIn"], ["#Bytes/s"]], "rateIn", refresh);
  poll(visit.signal, errors, async () => {
    const query = { connections: connections.sort, producers: producers.sort, filter: filter.value, limit: String(ROWS) };
    const found = await overviewOf(namespace, visit.signal, query);
    const missing = found.problems.filter(({ kind }) => kind === "brokerMissing").map(({ message }) => h("p", { class: "warning" }, message));
    const matching = query.filter && " that matches the filter";
    patch(connectionRows, missing, connections.render(found.connections.rows.map((row) =>
      [row.address, row.client, row.broker, number(row.producers), number(row.consumers), number(row.rateIn), number(row.rateOut)]),
    `No connection${matching} has a producer or a consumer.`), omitted(found.connections, "connection"));
    patch(producerRows, producers.render(found.producers.rows.map((row) =>
      [topicLink(row.topic, shortName(row.topic)), row.name, row.address, row.client, number(row.rateIn), size(row.throughputIn)]),
    `No producer${matching} is connected.`), omitted(found.producers, "producer"));
  });
  return [heading([], "Clients", fields, filter), errors, section("Connections", connectionRows), section("Producers", producerRows)];
}
