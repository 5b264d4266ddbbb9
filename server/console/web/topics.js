// The topics of a namespace. Their names are fetched once and filtered here; statistics are fetched
// only for the rows that are shown. The overview tells the order by a number, and what is stalled.

import { administers, get, mapConcurrently, overviewOf, stats } from "./api.js";
import { badge, button, failure, field, fill, h, heading, note, patch, reasonOf, submitting } from "./dom.js";
import { counted, number, size, sum } from "./format.js";
import { openCreateTopic } from "./manage.js";
import { address, localName, parentName, parseTopic, pathOf, topicLink } from "./names.js";
import { Rates, poll } from "./poll.js";
import { scopeOf } from "./scope.js";
import { RankedTable } from "./table.js";

/** @typedef {import("./api.js").Visit} Visit */
/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{name: string, search: string, isPartitioned: boolean, isStalled?: boolean, rank?: number}} Row */

const PAGE_ROWS = 25;
/** Statistics load a topic, so rows that pass by while the user types or pages get none. */
const SETTLE_MILLIS = 250;
/** The topics that the broker ranks. The others follow by name. */
const RANKED_MAX = 500;
/** @type {[string, string?][]} */
const COLUMNS = [["Topic", "name"], ["#In/s", "rateIn"], ["#Out/s", "rateOut"], ["#Producers", "producers"], ["#Subscriptions"],
  ["#Backlog (entries)", "lag"], ["#Storage", "storageBytes"]];

/**
 * A namespace's topics in one domain. A partitioned topic stands for its partitions.
 * @param {string} domain
 * @param {string} namespace
 * @param {AbortSignal} signal
 * @returns {Promise<Row[]>}
 */
async function rowsOf(domain, namespace, signal) {
  const path = `admin/v2/${domain}/${pathOf(...namespace.split("/"))}`;
  /** @type {string[][]} */
  const [names, parents] = await Promise.all([get(path, signal), get(`${path}/partitioned`, signal)]);
  const partitioned = new Set(parents);
  const start = `${domain}://${namespace}/`.length;
  return [...names.filter((name) => !partitioned.has(parentName(name) ?? name)), ...parents]
    .sort()
    .map((name) => ({ name, search: name.slice(start).toLowerCase(), isPartitioned: partitioned.has(name) }));
}

/**
 * @param {Row} row
 * @param {Rates} rates
 * @param {AbortSignal} signal
 * @returns {Promise<Child[]>}
 */
async function cellsOf({ name, isPartitioned }, rates, signal) {
  const found = await stats(parseTopic(name), isPartitioned, signal, false);
  const subscriptions = Object.values(found.subscriptions);
  return [
    number(rates.of(`in ${name}`, found.msgInCounter)),
    number(rates.of(`out ${name}`, found.msgOutCounter)),
    number(found.publishers.length),
    number(subscriptions.length),
    number(sum(subscriptions, (subscription) => subscription.msgBacklog)),
    size(found.storageSize),
  ];
}

/**
 * Shows rows, and keeps their statistics current until the signal aborts. Returns a function that draws them again.
 * @param {Element} container
 * @param {RankedTable} table
 * @param {Row[]} rows
 * @param {string} whenEmpty
 * @param {AbortSignal} signal
 */
function showRows(container, table, rows, whenEmpty, signal) {
  /** @type {Map<Row, Child[] | string>} The cells, or why there are none. */
  const results = new Map();
  const rates = new Rates();
  const draw = () => patch(container, table.render(rows.map((row) => {
    const result = results.get(row);
    const name = [
      topicLink(row.name, localName(row.name)),
      row.isStalled && badge("stalled", "bad"),
      row.isPartitioned && badge("partitioned"),
      row.name.startsWith("non-") && badge("non-persistent"),
      typeof result === "string" && h("div", { class: "problem" }, result),
    ];
    return [name, ...(Array.isArray(result) ? result : COLUMNS.slice(1).map(() => ""))];
  }), whenEmpty));
  const update = async () => {
    await mapConcurrently(rows, async (row) => {
      results.set(row, await cellsOf(row, rates, signal).catch(reasonOf));
      if (!signal.aborted) draw();
    });
  };
  draw();
  setTimeout(() => poll(signal, h("div"), update), SETTLE_MILLIS);
  return draw;
}

/**
 * @param {string} namespace
 * @param {Visit} visit
 */
async function list(namespace, { query, signal, replaceAddress }) {
  let all = await rowsOf("persistent", namespace, signal);
  let page = Math.max(0, Math.trunc(Number(query.get("page"))) - 1) || 0;
  let [shown, redraw] = [new AbortController(), () => {}];
  const [rows, errors, position] = [h("div"), h("div"), h("span", { class: "note", role: "status" })];
  const turn = (/** @type {number} */ to) => {
    const words = filter.value.toLowerCase().split(" ").filter(Boolean);
    const matching = all.filter(({ search }) => words.every((word) => search.includes(word)));
    if (table.sort !== "name") matching.sort((a, b) => (a.rank ?? RANKED_MAX) - (b.rank ?? RANKED_MAX));
    const pages = Math.max(1, Math.ceil(matching.length / PAGE_ROWS));
    page = Math.min(Math.max(0, to), pages - 1);
    previous.setAttribute("aria-disabled", String(page === 0));
    next.setAttribute("aria-disabled", String(page === pages - 1));
    fill(position, `${counted(matching.length, "topic")}, page ${number(page + 1)} of ${number(pages)}`);
    replaceAddress(address("topics", { namespace, filter: filter.value, page: page > 0 ? String(page + 1) : "" }));
    shown.abort();
    shown = new AbortController();
    const whenEmpty = all.length > 0 ? "No topic matches the filter." : "This namespace has no topics.";
    redraw = showRows(rows, table, matching.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS), whenEmpty, AbortSignal.any([signal, shown.signal]));
  };
  const rank = async () => {
    const { sort } = table;
    const { topics, stalled } = await overviewOf(namespace, signal, { ...(sort === "name" ? {} : { topics: sort }), limit: String(RANKED_MAX) });
    if (sort !== table.sort) return;
    const [ranks, stalledTopics] = [new Map(topics.rows.map(({ topic }, index) => [topic, index])), new Set(stalled.rows.map(({ topic }) => topic))];
    for (const row of all) [row.rank, row.isStalled] = [ranks.get(row.name), stalledTopics.has(row.name)];
  };
  const report = (/** @type {unknown} */ error) => signal.aborted || fill(errors, failure(error));
  const table = new RankedTable(COLUMNS, "name", () => rank().then(() => turn(0), report));
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "Filter by name", value: query.get("filter") ?? "", input: () => turn(0) });
  const [previous, next] = [button("Previous", () => turn(page - 1)), button("Next", () => turn(page + 1))];
  turn(page);
  rank().then(() => redraw(), report);
  // In a cluster this asks every broker, which must not hold up the other topics.
  rowsOf("non-persistent", namespace, signal).then((more) => {
    all = all.concat(more);
    if (more.length > 0 && !signal.aborted) turn(page);
  }, (error) => fill(errors, failure(`Non-persistent topics are missing: ${reasonOf(error)}`)));
  return h("section", { class: "card", "aria-label": "Topics" },
    h("div", { class: "controls" }, filter, h("span", { class: "spacer" }), position, previous, next), errors, rows);
}

/** @param {Visit} visit */
export async function topicsPage(visit) {
  const { namespace, whyNone, fields } = await scopeOf(visit, "topics");
  const mayCreate = namespace && administers(visit.identity, namespace);
  const name = h("input", { required: true, placeholder: "tenant/namespace/topic" });
  const open = submitting(() => (location.hash = address("topic", { topic: name.value })));
  const content = namespace ? await list(namespace, visit).catch(failure) : note(whyNone);
  visit.signal.throwIfAborted();
  return [
    heading([], "Topics", fields,
      h("form", { class: "controls", submit: open }, field("Open a topic", name), h("button", {}, "Open")),
      mayCreate && button("Create topic…", () => openCreateTopic(namespace), "primary")),
    content,
  ];
}
