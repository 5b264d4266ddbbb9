// A cursor's ack holes: the unacknowledged entries before each individually acknowledged range.

import { definitions, h, note, svg } from "./dom.js";
import { counted, number } from "./format.js";
import { messageId } from "./names.js";
import { table } from "./table.js";

/** @typedef {{markDeletePosition: string, readPosition: string, individuallyDeletedMessages: string, totalNonContiguousDeletedMessagesRange: number}} CursorStats */
/** @typedef {{ledgers: {ledgerId: number, entries: number}[], currentLedgerEntries: number, lastConfirmedEntry: string, cursors: Record<string, CursorStats>}} InternalStats */

const LISTED_HOLES_MAX = 10;

/** Numbers the entries of all ledgers from 0. */
class Numbering {
  /** @param {InternalStats} stats */
  constructor({ ledgers, currentLedgerEntries }) {
    let first = 0;
    this.ledgers = ledgers.map(({ ledgerId, entries }, index) => {
      // The open ledger is listed without its entries.
      const count = index === ledgers.length - 1 ? entries || currentLedgerEntries : entries;
      first += count;
      return { ledgerId, first: first - count, count };
    });
    this.count = first;
  }

  /**
   * How many entries there are up to and including a position.
   * @param {string} position
   */
  through(position) {
    const [ledgerId, entry] = position.split(":").map(Number);
    const ledger = this.ledgers.findLast((one) => one.ledgerId <= ledgerId);
    if (!ledger) return 0;
    return ledger.first + (ledger.ledgerId < ledgerId ? ledger.count : Math.min(ledger.count, entry + 1));
  }

  /** @param {number} index */
  position(index) {
    const ledger = this.ledgers.findLast((one) => one.first <= index && one.count > 0);
    return ledger ? `${ledger.ledgerId}:${index - ledger.first}` : "–";
  }
}

/**
 * @param {InternalStats} stats
 * @param {string} topic
 * @param {string} subscription
 */
export function ackHoles(stats, topic, subscription) {
  // Cursors are listed under their URL-encoded names.
  const cursor = Object.entries(stats.cursors).find(([name]) => decodeURIComponent(name.replaceAll("+", " ")) === subscription)?.[1];
  if (!cursor) return [note("The subscription has no cursor.")];
  const numbering = new Numbering(stats);
  const idAt = (/** @type {number} */ index) => messageId(topic, numbering.position(index));
  const start = numbering.through(cursor.markDeletePosition);
  const ranges = [...cursor.individuallyDeletedMessages.matchAll(/\(([-\d:]+)\.\.([-\d:]+)\]/g)]
    .map(([, after, last]) => ({ from: numbering.through(after), to: numbering.through(last) }));
  const holes = ranges.map(({ from }, index) => ({ from: ranges[index - 1]?.to ?? start, to: from })).filter(({ from, to }) => from < to);
  const facts = definitions("facts inline", [
    ["Acknowledged up to", cursor.markDeletePosition === "-1:-1" ? "nothing" : messageId(topic, cursor.markDeletePosition)],
    ["Next read", messageId(topic, cursor.readPosition)],
    ["Last entry", messageId(topic, stats.lastConfirmedEntry)],
  ]);
  const end = ranges.at(-1)?.to;
  if (end === undefined || holes.length === 0) return [facts, note("There are no holes: no entry is acknowledged out of order.")];
  const total = cursor.totalNonContiguousDeletedMessagesRange;
  const x = (/** @type {number} */ index) => ((index - start) / (end - start)) * 1000;
  const strip = svg("svg", { class: "strip series-1", viewBox: "0 0 1000 1", preserveAspectRatio: "none", role: "img", "aria-label": counted(holes.length, "hole") },
    holes.map(({ from, to }) => svg("rect", { x: x(from), width: Math.max(1, x(to) - x(from)), height: 1 })));
  const scope = total > ranges.length ? `, before the first ${number(ranges.length)} of ${number(total)} acknowledged ranges` : "";
  return [
    facts,
    strip,
    h("div", { class: "times" }, h("span", {}, idAt(start)), h("span", {}, idAt(end - 1))),
    table(["Unacknowledged from", "To", "#Entries"], holes.slice(0, LISTED_HOLES_MAX),
      ({ from, to }) => [idAt(from), idAt(to - 1), number(to - from)], ""),
    note(`${counted(holes.length, "hole")}${scope}.${holes.length > LISTED_HOLES_MAX ? ` The table has the first ${LISTED_HOLES_MAX}.` : ""}`),
  ];
}
