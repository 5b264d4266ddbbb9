// Lists the dead letters that wait for a subscription, decoded, each with its attempts and last consumer.

import { get, isDenial, mapConcurrently } from "./api.js";
import { button, fill, h, note, patch, reasonOf, rowButton, section, submitting } from "./dom.js";
import { counted, duration, groups, time } from "./format.js";
import { decoderOf, messageRow } from "./message.js";
import { parentName, parseTopic, shortName, subscriptionLink, subscriptionPath, topicLink } from "./names.js";
import { poll, refresh } from "./poll.js";
import { openDiscard, openRedrive } from "./redrive.js";

/** @typedef {import("./cursor.js").Cursor} Cursor */
/**
 * @typedef {object} DeadLetter
 * @property {string} topic The dead-letter topic or its partition.
 * @property {string} messageId
 * @property {number} ledgerId
 * @property {number} entryId
 * @property {number | null} batchIndex
 * @property {number} movedAtMillis
 * @property {string | null} originMessageId
 * @property {number | null} attempts
 * @property {string | null} lastConsumer
 */
/** @typedef {{topics: string[], waiting: number, oldestAgeMillis: number | null, isPartial: boolean, messages: DeadLetter[]}} Listing */

const TITLE = "Dead letters";
/** The broker reads each listed dead letter at every update. */
const [FIRST_ROWS, ROWS_MAX] = [10, 100];

const keyOf = (/** @type {DeadLetter} */ { topic, messageId }) => `${messageId} ${topic}`;
const positionOf = (/** @type {DeadLetter} */ { ledgerId, entryId }) => `${ledgerId}:${entryId}`;

/**
 * Peeks at dead letters, and returns each with its decoded message or the reason why that is missing.
 * @param {DeadLetter[]} letters
 * @param {AbortSignal} signal
 */
async function readContents(letters, signal) {
  /** @type {Map<string, Promise<import("./message.js").Decoder>>} */
  const decoders = new Map();
  const decoderFor = (/** @type {import("./names.js").Topic} */ topic, /** @type {number} */ version) => {
    const key = `${version} ${topic.name}`;
    if (!decoders.has(key)) decoders.set(key, decoderOf(topic, version, signal));
    return decoders.get(key);
  };
  const readEntry = async (/** @type {DeadLetter[]} */ batch) => {
    const [topic, start] = [parseTopic(batch[0].topic), positionOf(batch[0])];
    /** @type {import("./message.js").Entry | undefined} */
    const entry = (await get(`hulse/peek/${topic.fullPath}`, signal, { start, count: "1" })).entries[0];
    if (entry?.id !== start) throw new Error("It is no longer stored.");
    const decoder = typeof entry.schemaVersion === "number" ? await decoderFor(topic, entry.schemaVersion) : undefined;
    return batch.map((letter) => {
      // An encrypted batch is peeked as one message.
      const index = entry.encrypted ? 0 : letter.batchIndex ?? 0;
      return { letter, content: messageRow(entry, index < entry.messages.length ? index : -1, decoder, letter.messageId) };
    });
  };
  const byEntry = groups(letters, (letter) => `${positionOf(letter)} ${letter.topic}`);
  return (await mapConcurrently(byEntry, (batch) => readEntry(batch).catch((error) =>
    batch.map((letter) => ({ letter, content: h("p", { class: "warning" }, `Dead letter ${letter.messageId} cannot be read: ${reasonOf(error)}`) }))))).flat();
}

/**
 * @param {Cursor} cursor
 * @param {DeadLetter} letter
 * @param {HTMLElement} content
 * @param {boolean} mayRedrive
 */
function letterRow(cursor, { topic, messageId, movedAtMillis, originMessageId, attempts, lastConsumer }, content, mayRedrive) {
  const selection = { from: topic, message: messageId };
  return h("div", { class: "dead-letter" }, content,
    h("div", { class: "controls" },
      h("span", { class: "aside" },
        attempts === null ? "Attempts unknown" : counted(attempts, "attempt"),
        " · last consumer ", lastConsumer === null ? "unknown" : h("bdi", {}, lastConsumer || "(unnamed)"),
        ` · moved ${time(movedAtMillis)}`,
        originMessageId !== null && ` · was ${originMessageId}`),
      mayRedrive && rowButton("Redrive", messageId, () => openRedrive(cursor, selection)),
      mayRedrive && rowButton("Discard", messageId, () => openDiscard(cursor, selection))));
}

/** @param {Listing} listing */
function statusOf({ topics, waiting, oldestAgeMillis, isPartial, messages }) {
  const links = topics.flatMap((name, index) => [index === 0 ? " in " : ", ", topicLink(name, shortName(name))]);
  const count = counted(waiting, "dead letter waits", "dead letters wait");
  return note(isPartial ? `At least ${count}` : waiting === 0 ? "No dead letters wait" : count, links,
    oldestAgeMillis !== null && `, the oldest for ${duration(oldestAgeMillis)}`, ".",
    messages.length < waiting && ` The first ${messages.length} are shown.`);
}

/**
 * Sets an element's children without moving those that stay, which keeps their focus and selection.
 * @param {Element} parent
 * @param {Element[]} wanted
 */
function arrange(parent, wanted) {
  for (const child of [...parent.children]) if (!wanted.includes(child)) child.remove();
  wanted.forEach((child, index) => parent.children[index] === child || parent.insertBefore(child, parent.children[index] ?? null));
}

/**
 * @param {Cursor} cursor
 * @param {boolean} mayRead
 * @param {boolean} mayRedrive
 * @param {AbortSignal} signal
 */
export function deadLettersSection(cursor, mayRead, mayRedrive, signal) {
  if (!mayRead) return section(TITLE, note("Your role may not read these dead letters."));
  const parent = parentName(cursor.topic.name);
  if (parent) return section(TITLE, note("All partitions share them: see ", subscriptionLink(parent, cursor.subscription, "the whole subscription"), "."));
  const [errors, status, list] = [h("div"), h("div", { class: "status" }), h("div")];
  const input = h("input", { type: "search", "aria-label": "Another dead-letter topic", placeholder: "A client's own dead-letter topic" });
  /** @type {{from?: string}} The topic that is listed, which the buttons act on. */
  let source = {};
  let limit = FIRST_ROWS;
  /** @type {Map<string, HTMLElement>} A dead letter never changes, so it is decoded once. */
  let rows = new Map();
  const actions = h("div", { class: "controls" },
    mayRedrive && button("Redrive…", () => openRedrive(cursor, source)),
    mayRedrive && button("Discard…", () => openDiscard(cursor, source)));
  const more = button("More dead letters", () => {
    limit = ROWS_MAX;
    refresh();
  });
  const clear = (/** @type {import("./dom.js").Child} */ text) => {
    rows = new Map();
    actions.hidden = more.hidden = true;
    fill(list);
    patch(status, text);
  };
  clear(note("Reading…"));

  const update = async (/** @type {typeof source} */ asked) => {
    const query = { ...asked, limit: String(limit) };
    /** @type {Listing} */
    const listing = await get(`hulse/control/${subscriptionPath(cursor.topic, cursor.subscription)}/dead-letters`, signal, query);
    const contents = await readContents(listing.messages.filter((letter) => !rows.has(keyOf(letter))), signal);
    if (asked !== source) return;
    for (const { letter, content } of contents) rows.set(keyOf(letter), letterRow(cursor, letter, content, mayRedrive));
    rows = new Map(listing.messages.map(keyOf).map((key) => [key, /** @type {HTMLElement} */ (rows.get(key))]));
    arrange(list, [...rows.values()]);
    patch(status, statusOf(listing), !mayRedrive && listing.waiting > 0 && note("Returning or discarding them needs the permission to produce to this subscription's topic."));
    actions.hidden = listing.waiting === 0;
    more.hidden = limit === ROWS_MAX || listing.waiting <= limit;
  };
  poll(signal, errors, () => update(source).catch((error) => {
    if (isDenial(error)) return clear(note(`Your role may not read these dead letters. ${reasonOf(error)}`));
    if (rows.size === 0) clear(null);
    throw error;
  }));
  const show = submitting(() => {
    source = input.value.trim() ? { from: input.value.trim() } : {};
    clear(note("Reading…"));
    refresh();
  });
  return section(TITLE,
    h("div", { class: "controls" }, h("form", { class: "controls", submit: show }, input, h("button", {}, "Show")), h("span", { class: "spacer" }), actions),
    errors, status, list, more);
}
