// A recording as a timeline, with the fields and bytes of the selected frame. The file is read in
// the browser and sent nowhere.

import { asUtf8, fromHex, hexDump } from "./bytes.js";
import { badge, button, definitions, failure, field, fill, h, heading, note, reasonOf, section, select, submitting, svg } from "./dom.js";
import { counted, number, size } from "./format.js";
import { commandParts, entryParts } from "./frame.js";
import { stringify } from "./json.js";
import { messageTypes } from "./protobuf-schemas.js";
import { EVENTS_MAX, INVALID, Index, parseFields, tailOf } from "./transcript.js";

/** @typedef {import("./frame.js").Protocol} Protocol */
/** @typedef {{kind: string, text: string, frames: {line: number}[]}} Finding Of `hulse lens explain --json`. */

const PAGE_ROWS = 100;
const SUMMARY_BYTES = 300;
const LINE_BYTES_MAX = 32 * 1024 * 1024;
const REPORT_BYTES_MAX = 32 * 1024 * 1024;
const [FINDINGS_MAX, CONNECTIONS_MAX, BARS] = [200, 2000, 200];

/**
 * The parts of the frame in a line, each with its fields and bytes.
 * @param {Protocol} protocol
 * @param {string} command
 * @param {string} line
 */
function frameView(protocol, command, line) {
  if (command === INVALID) return [note("These bytes are not a valid frame."), hexDump(fromHex(tailOf(line)))];
  const { fields, entry } = parseFields(tailOf(line));
  const parts = [...commandParts(protocol, command, fields, entry?.length ?? 0), ...(entry ? entryParts(protocol, entry) : [])];
  let offset = 0;
  return parts.map(({ name, bytes, meaning, fields: values, isBad }) => h("div", { class: "part" },
    h("h3", {}, name, meaning && badge(meaning, isBad ? "bad" : "plain"), h("span", { class: "note" }, size(bytes.length))),
    values instanceof Map
      ? definitions("facts", [...values].map(([key, value]) => [key, h("code", {}, stringify(value, value instanceof Map))]))
      : values !== undefined && h("pre", {}, stringify(values, true)),
    hexDump(bytes, (offset += bytes.length) - bytes.length)));
}

class Timeline {
  #index;
  #protocol;
  /** @type {number[]} The events that pass the filters. */
  #matching = [];
  /** The selected event, as an index of `#matching`. */
  #selected = 0;
  #page = -1;
  /** @type {Map<number, string>} The kinds of findings by line. */
  #marks = new Map();
  #connection;
  #command;
  #rows = h("ol", { class: "frames", "aria-label": "Frames", keydown: (event) => this.#onKey(event) });
  #bars = svg("g");
  #marker = svg("path", { class: "marker" });
  #position = h("span", { class: "note" });
  #detail = h("section", { class: "card frame", "aria-label": "Frame", tabindex: 0 });

  /**
   * @param {Index} index
   * @param {Protocol} protocol
   */
  constructor(index, protocol) {
    this.#index = index;
    this.#protocol = protocol;
    const { millis, connection } = index.events;
    this.start = millis.reduce((a, b) => Math.min(a, b));
    this.span = millis.reduce((a, b) => Math.max(a, b)) - this.start + 1;
    const connections = [...new Set(connection)];
    const change = () => this.#filter();
    this.#connection = select([["", "All connections"], ...connections.slice(0, CONNECTIONS_MAX).map(String)], { "aria-label": "Connection", change });
    this.#command = select([["", "All commands"], ...index.commands], { "aria-label": "Command", change });
    const line = h("input", { type: "number", min: 1, required: true, "aria-label": "Go to line", placeholder: "Go to line" });
    const plot = svg("svg", {
      class: "activity", viewBox: `0 0 ${BARS} 60`, preserveAspectRatio: "none", role: "img", "aria-label": "Frames over time",
      click: (/** @type {MouseEvent} */ event) => {
        const { left, width } = plot.getBoundingClientRect();
        const at = this.start + (Math.floor(((event.clientX - left) / width) * BARS) / BARS) * this.span;
        this.#select(this.#firstWhere((one) => millis[one] >= at), false);
      },
    }, this.#bars, this.#marker);
    const legend = ["Client to broker", "Broker to client"].map((name, at) => h("li", {}, h("i", { class: `series-${at}` }), name));
    this.elements = [
      section("Timeline", plot,
        h("div", { class: "times" }, h("span", {}, `${number(this.start)} ms`), h("span", {}, `${number(this.start + this.span - 1)} ms`)),
        h("ul", { class: "legend" }, legend, h("li", {}, `${counted(millis.length, "event")} on ${counted(connections.length, "connection")}`))),
      h("div", { class: "columns top" },
        h("section", { class: "card", "aria-label": "Events" },
          h("div", { class: "controls" }, this.#connection, this.#command, h("form", { submit: submitting(() => this.goTo(line.valueAsNumber)) }, line)),
          this.#rows,
          h("div", { class: "controls" }, this.#position, h("span", { class: "spacer" }),
            button("Previous", () => this.#select((this.#page - 1) * PAGE_ROWS, false)),
            button("Next", () => this.#select((this.#page + 1) * PAGE_ROWS, false)))),
        this.#detail),
    ];
    this.#filter();
  }

  /** @param {number} line */
  goTo(line) {
    this.#connection.value = this.#command.value = "";
    this.#filter();
    this.#select(this.#firstWhere((one) => this.#index.events.line[one] >= line), true);
  }

  /** @param {Finding[]} findings */
  mark(findings) {
    this.#marks = new Map(findings.flatMap(({ kind, frames }) => frames.map(({ line }) => [line, kind])));
    this.#page = -1;
    this.#select(this.#selected, false);
  }

  /** @param {(event: number) => boolean} condition */
  #firstWhere(condition) {
    const found = this.#matching.findIndex(condition);
    return found < 0 ? Infinity : found;
  }

  /** @param {number} event */
  #barOf(event) {
    return ((this.#index.events.millis[event] - this.start) / this.span) * BARS;
  }

  #filter() {
    const { kinds, events } = this.#index;
    const [connection, command] = [this.#connection.value, this.#command.value];
    const counts = Array.from({ length: BARS }, () => [0, 0]);
    this.#matching = [];
    kinds.forEach((kind, event) => {
      if ((command && kind.command !== command) || (connection && events.connection[event] !== Number(connection))) return;
      this.#matching.push(event);
      if (kind.sender) counts[Math.min(BARS - 1, Math.floor(this.#barOf(event)))][kind.sender === "C" ? 0 : 1]++;
    });
    const largest = Math.max(1, ...counts.flat());
    fill(this.#bars, counts.flatMap((pair, x) => pair.map((count, side) => {
      const height = 2 + (27 * count) / largest;
      return count > 0 && svg("rect", { class: `series-${side}`, x, width: 0.8, height, y: side === 0 ? 29.5 - height : 30.5 });
    })));
    this.#page = -1;
    this.#select(0, false);
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    const steps = new Map([["ArrowDown", 1], ["ArrowUp", -1], ["PageDown", PAGE_ROWS], ["PageUp", -PAGE_ROWS], ["End", Infinity], ["Home", -Infinity]]);
    const step = steps.get(event.key);
    if (step === undefined) return;
    event.preventDefault();
    this.#select(this.#selected + step, true);
  }

  /**
   * @param {number} event
   * @param {number} at Its index in `#matching`.
   */
  #row(event, at) {
    const { events, kinds } = this.#index;
    const [{ sender, command }, mark] = [kinds[event], this.#marks.get(events.line[event])];
    const summary = h("span", { class: "summary" });
    this.#index.text(event, SUMMARY_BYTES).then((text) => fill(summary, tailOf(text)), (error) => fill(summary, reasonOf(error)));
    return h("li", {}, h("button", { type: "button", tabindex: -1, click: () => this.#select(at, true) },
      h("span", { class: "when" }, `${number(events.millis[event])} ms`),
      h("span", {}, `#${events.connection[event]}`),
      h("span", { class: `direction series-${sender === "C" ? 0 : 1}` }, sender && (sender === "C" ? "C → B" : "C ← B")),
      h("b", {}, command),
      mark !== undefined && badge(mark, "bad"),
      summary));
  }

  /**
   * @param {number} wanted An index of `#matching`, or beyond either end.
   * @param {boolean} takesFocus
   */
  #select(wanted, takesFocus) {
    const count = this.#matching.length;
    this.#selected = Math.max(0, Math.min(count - 1, wanted));
    const page = Math.floor(this.#selected / PAGE_ROWS);
    const first = page * PAGE_ROWS;
    if (page !== this.#page) fill(this.#rows, this.#matching.slice(first, first + PAGE_ROWS).map((event, at) => this.#row(event, first + at)));
    this.#page = page;
    fill(this.#position, count > 0 ? `${number(first + 1)} to ${number(Math.min(count, first + PAGE_ROWS))} of ${number(count)}` : "No event matches.");
    if (count === 0) return fill(this.#detail, note("No event is selected."));
    this.#rows.querySelectorAll("button").forEach((row, at) => {
      const isSelected = first + at === this.#selected;
      row.tabIndex = isSelected ? 0 : -1;
      row.setAttribute("aria-current", String(isSelected));
      if (isSelected && takesFocus) row.focus();
      else if (isSelected) this.#rows.scrollTop = row.offsetTop;
    });
    this.#showDetail(this.#matching[this.#selected]);
  }

  /** @param {number} event */
  async #showDetail(event) {
    const { events, kinds } = this.#index;
    const { sender, command } = kinds[event];
    this.#marker.setAttribute("d", `M${this.#barOf(event)} 0V60`);
    const view = async () => {
      if (events.end[event] - events.start[event] > LINE_BYTES_MAX) throw new Error(`The line is longer than ${size(LINE_BYTES_MAX)}.`);
      return sender ? frameView(this.#protocol, command, await this.#index.text(event, LINE_BYTES_MAX)) : [];
    };
    const content = await view().catch((error) => [failure(error)]);
    if (event !== this.#matching[this.#selected]) return;
    const from = sender && `, from the ${sender === "C" ? "client" : "broker"}`;
    fill(this.#detail, h("h2", {}, command),
      note(`Line ${events.line[event]}, connection ${events.connection[event]}, at ${number(events.millis[event])} ms${from}`), content);
  }
}

/**
 * @param {File} file
 * @param {Timeline} timeline
 */
async function findingsSection(file, timeline) {
  if (file.size > REPORT_BYTES_MAX) throw new Error(`The report is larger than ${size(REPORT_BYTES_MAX)}.`);
  const invalid = new Error(`${file.name} is not the output of 'hulse lens explain --json'.`);
  /** @type {Finding[]} */
  const findings = await file.text().then((text) => JSON.parse(text).findings).catch(() => Promise.reject(invalid));
  if (!Array.isArray(findings) || !findings.every((finding) => Array.isArray(finding?.frames))) throw invalid;
  timeline.mark(findings);
  return section("Findings",
    findings.slice(0, FINDINGS_MAX).map(({ kind, text, frames }) => h("p", { class: "finding" },
      badge(kind, "bad"), ` ${text} `, frames.slice(0, 10).map(({ line }) => button(`Line ${line}`, () => timeline.goTo(line))))),
    note(`${counted(findings.length, "finding")}${findings.length > FINDINGS_MAX ? `; the first ${FINDINGS_MAX} are listed` : ""}.`));
}

/** @param {Index} index */
function warningsOf({ unreadable, unreadableCount, isTruncated }) {
  return [
    unreadableCount > 0 && `Left out ${counted(unreadableCount, "line")} that cannot be read, such as line ${unreadable.join(", ")}.`,
    isTruncated && `Only the first ${number(EVENTS_MAX)} events are shown; 'hulse lens sql' can query all of them.`,
  ].map((text) => text && h("p", { class: "warning" }, text));
}

/** @param {AbortSignal} signal */
export async function recordingPage(signal) {
  const response = await fetch(new URL("protocol.bin", import.meta.url), { signal });
  const protocol = messageTypes(new Uint8Array(await response.arrayBuffer()));
  const findings = h("div");
  const content = h("div", {}, section("Open a recording",
    h("p", {}, "Record the traffic between clients and a Hulse or Apache Pulsar broker, then choose the file above."),
    h("pre", {}, "hulse record --listen 127.0.0.1:6651 --to pulsar://localhost:6650 --file traffic.txt\nhulse lens explain --json traffic.txt > report.json"),
    note("The files are read in this browser and are not uploaded.")));
  /** @type {Timeline | undefined} */
  let timeline;
  let reading = new AbortController();

  const open = async (/** @type {File} */ file) => {
    reading.abort();
    const both = AbortSignal.any([signal, (reading = new AbortController()).signal]);
    const progress = h("progress", { "aria-label": "Reading" });
    [timeline, report.disabled, report.value] = [undefined, true, ""];
    fill(findings);
    fill(content, progress);
    try {
      const index = new Index(await asUtf8(file));
      await index.read(both, (share) => (progress.value = share));
      both.throwIfAborted();
      if (index.kinds.length === 0) throw new Error(`${file.name} is not a recording: it has no events.`);
      timeline = new Timeline(index, protocol);
      report.disabled = false;
      fill(content, warningsOf(index), timeline.elements);
    } catch (error) {
      if (!both.aborted) fill(content, failure(error));
    }
  };
  const explain = async (/** @type {File} */ file) => timeline && fill(findings, await findingsSection(await asUtf8(file), timeline).catch(failure));
  /** @type {HTMLInputElement} */
  const recording = h("input", { type: "file", change: () => recording.files?.[0] && open(recording.files[0]) });
  /** @type {HTMLInputElement} */
  const report = h("input", { type: "file", disabled: true, change: () => report.files?.[0] && explain(report.files[0]) });
  return [heading([], "Recording", field("Recording file", recording), field("Explain report (optional)", report)), findings, content];
}
