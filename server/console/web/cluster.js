// Brokers, bundles and bookies.

import { get } from "./api.js";
import { badge, definitions, h, heading, patch, section } from "./dom.js";
import { duration, number } from "./format.js";
import { address } from "./names.js";
import { poll } from "./poll.js";
import { table } from "./table.js";

/** @typedef {{msgRateIn?: number, msgRateOut?: number, topics?: number}} BundleLoad */
/** @typedef {{msgRateIn?: number, msgRateOut?: number, numTopics?: number, cpu?: {usage: number}, startTimestamp?: number, brokerVersionString?: string, draining?: boolean, lastStats?: Record<string, BundleLoad>}} LoadReport */
/** @typedef {{leader: string | null, brokers: Record<string, LoadReport | null>, bundles: Record<string, string>, bookies: Record<string, string>}} Overview */
/** @typedef {Record<string, Record<string, {rack?: string}>>} Racks By group and bookie. */

/** @param {Overview} overview */
function brokersTable({ leader, brokers, bundles }) {
  const owners = Object.values(bundles);
  const headings = ["Broker", "Version", "#Bundles", "#Loaded topics", "#In/s", "#Out/s", "#CPU (% of a core)", "#Uptime"];
  return table(headings, Object.entries(brokers), ([id, report]) => [
    [id, id === leader && badge("leader", "good"), report?.draining && badge("draining", "warn")],
    report?.brokerVersionString,
    number(owners.filter((owner) => owner === id).length),
    number(report?.numTopics),
    number(report?.msgRateIn),
    number(report?.msgRateOut),
    number(report?.cpu?.usage),
    duration(report?.startTimestamp ? Math.max(0, Date.now() - report.startTimestamp) : null),
  ], "No broker is registered.");
}

/**
 * @param {Overview} overview
 * @param {string} filter
 */
function bundlesTable({ brokers, bundles }, filter) {
  const matching = Object.entries(bundles).filter(([bundle, owner]) => bundle.includes(filter) || owner.includes(filter));
  return table(["Namespace", "Range", "Broker", "#Loaded topics", "#In/s", "#Out/s"], matching, ([bundle, owner]) => {
    const at = bundle.lastIndexOf("/");
    const [namespace, load] = [bundle.slice(0, at), brokers[owner]?.lastStats?.[bundle]];
    const link = h("a", { href: address("topics", { namespace }) }, namespace);
    return [link, h("code", {}, bundle.slice(at + 1)), owner, number(load?.topics), number(load?.msgRateIn), number(load?.msgRateOut)];
  }, filter ? "No bundle matches the filter." : "No bundle has an owner yet.");
}

/**
 * @param {Overview} overview
 * @param {Racks} racks
 */
function bookiesTable({ bookies }, racks) {
  const groups = Object.entries(racks);
  return table(["Bookie", "State", "Group", "Rack"], Object.entries(bookies), ([id, state]) => {
    const [group, members] = groups.find(([, one]) => Object.hasOwn(one, id)) ?? [];
    return [id, badge(state, state === "writable" ? "good" : state === "down" ? "bad" : "warn"), group ?? "–", members?.[id].rack ?? "–"];
  }, "No bookie is registered under /ledgers in this cluster's metadata store.");
}

/** @param {import("./api.js").Visit} visit */
export async function clusterPage({ signal, identity }) {
  const [errors, tiles, brokers, bundles, bookies] = Array.from({ length: 5 }, () => h("div"));
  /** @type {Overview | undefined} */
  let overview;
  const showBundles = () => overview && patch(bundles, bundlesTable(overview, filter.value));
  /** @type {HTMLInputElement} */
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "Filter by namespace or broker", input: showBundles });
  poll(signal, errors, async () => {
    /** @type {Overview} */
    const found = await get("hulse/cluster", signal);
    overview = found;
    const states = Object.values(found.bookies);
    patch(tiles, definitions("tiles", [
      ["Brokers", number(Object.keys(found.brokers).length)],
      ["Owned bundles", number(Object.keys(found.bundles).length)],
      ["Writable bookies", `${states.filter((state) => state === "writable").length} of ${states.length}`],
      ["Leader", found.leader ?? "none"],
    ]));
    patch(brokers, brokersTable(found));
    showBundles();
    patch(bookies, bookiesTable(found, await get("admin/v2/bookies/racks-info", signal)));
  });
  return [
    heading(["Cluster"], identity.cluster),
    errors,
    tiles,
    section("Brokers", brokers),
    section("Bookies", bookies),
    section("Bundles", h("div", { class: "controls" }, filter), bundles),
  ];
}
