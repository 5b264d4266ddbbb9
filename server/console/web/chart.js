// A line chart of up to an hour.

import { h, patch, section, select, svg } from "./dom.js";
import { number, time } from "./format.js";

/** @typedef {{at: number, value: number, reach: number}} Point A line joins it to the previous point if that is at most `reach` older. */

const MINUTE = 60_000;
const [SPAN_MIN, SPAN_MAX] = [2 * MINUTE, 60 * MINUTE];
/** Enough to join the first live point to the broker's last. */
export const LIVE_REACH_MILLIS = 25_000;
const [WIDTH, HEIGHT] = [600, 150];
/** The number of colors in `style.css`. */
export const SERIES_MAX = 6;

/**
 * A round upper end for the axis, whose half is round too.
 * @param {number} largest
 */
function axisEnd(largest) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(1, largest)));
  return ([1, 2, 3, 4, 6, 8, 10].find((step) => step * unit >= largest) ?? 10) * unit;
}

/**
 * The round minutes of a span, at most five.
 * @param {number} start
 * @param {number} span
 */
function ticksOf(start, span) {
  const step = ([1, 2, 5, 10].find((minutes) => span < 5 * minutes * MINUTE) ?? 15) * MINUTE;
  return [0, 1, 2, 3, 4].map((index) => (Math.ceil(start / step) + index) * step).filter((at) => at <= start + span);
}

/** @param {number} at */
function clock(at) {
  return time(at).slice(11, 19);
}

/**
 * The point that stands for a moment, unless that is in a gap.
 * @param {Point[]} points
 * @param {number} moment
 */
function pointAt(points, moment) {
  const distance = (/** @type {Point} */ { at }) => Math.abs(at - moment);
  return points.filter((point) => distance(point) < point.reach / 2).sort((a, b) => distance(a) - distance(b)).at(0);
}

export class Chart {
  /** @type {Map<string, Point[]>} */
  #series = new Map();
  /** @type {string[]} The series that are shown. */
  #names = [];
  #now = Date.now();
  /** @type {number | undefined} The pointer's place, from 0 at the left to 1. */
  #pointer;
  #range = select([["60", "Up to 1 h"], ["15", "15 min"], ["2", "2 min"]], { class: "range", "aria-label": "Time range", change: () => this.#draw(undefined) });
  #axis = h("div", { class: "axis", "aria-hidden": "true" });
  #times = svg("svg", { class: "times", "aria-hidden": "true" });
  #legend = h("ul", { class: "legend" });
  #plot;

  /** @param {string} title */
  constructor(title) {
    this.#plot = svg("svg", {
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `${title} over time`,
      pointermove: (/** @type {PointerEvent} */ event) => {
        const { left, width } = this.#plot.getBoundingClientRect();
        this.#draw((event.clientX - left) / width);
      },
      pointerleave: () => this.#draw(undefined),
    });
    this.element = section(title, this.#range, h("div", { class: "chart" }, this.#axis, this.#plot, h("span", { class: "zone" }, "UTC"), this.#times), this.#legend);
    this.#draw(undefined);
  }

  /** @param {[string, number | undefined][]} values The series to show, at most `SERIES_MAX`, with their current values. */
  add(values) {
    const at = (this.#now = Date.now());
    this.#names = values.map(([name]) => name);
    for (const [name, value] of values) {
      if (value !== undefined) this.#series.set(name, [...(this.#series.get(name) ?? []), { at, value, reach: LIVE_REACH_MILLIS }]);
    }
    for (const [name, points] of this.#series) {
      while (points.length > 0 && at - points[0].at > SPAN_MAX) points.shift();
      if (points.length === 0) this.#series.delete(name);
    }
    this.#draw(this.#pointer);
  }

  /** @param {[string, Point[]][]} past Fills the times at which a series has no points. */
  backfill(past) {
    for (const [name, points] of past) {
      const known = this.#series.get(name) ?? [];
      const missing = points.filter(({ at, reach }) => !known.some((one) => Math.abs(one.at - at) < reach / 4));
      this.#series.set(name, [...known, ...missing].sort((a, b) => a.at - b.at));
    }
    if (this.#names.length === 0) this.#names = past.slice(0, SERIES_MAX).map(([name]) => name);
    this.#now = Date.now();
    this.#draw(this.#pointer);
  }

  /** @param {number | undefined} pointer */
  #draw(pointer) {
    this.#pointer = pointer;
    const now = this.#now;
    const all = this.#names.map((name) => this.#series.get(name) ?? []);
    const span = Math.min(Number(this.#range.value) * MINUTE, Math.max(SPAN_MIN, ...all.map((points) => now - (points[0]?.at ?? now))));
    const start = now - span;
    const series = all.map((points) => points.filter(({ at }) => at >= start));
    const end = axisEnd(Math.max(0, ...series.flat().map(({ value }) => value)));
    const x = (/** @type {number} */ at) => ((WIDTH * (at - start)) / span).toFixed(1);
    /** @type {(point: Point, previous?: Point) => string} */
    const step = ({ at, value, reach }, previous) => {
      const place = `${x(at)} ${(HEIGHT * (1 - value / end)).toFixed(1)}`;
      return previous && at - previous.at <= reach ? `L${place}` : `M${place}h0`;
    };
    const [ticks, moment] = [ticksOf(start, span), start + span * (pointer ?? 1)];
    const pointed = series.map((points) => pointAt(points, moment));
    const label = (/** @type {number} */ at, /** @type {string} */ text) => svg("text", { x: `${(100 * (at - start)) / span}%`, y: 12 }, text);
    patch(this.#axis, [end, end / 2, 0].map((value) => h("span", {}, number(value))));
    patch(this.#times, pointer === undefined ? ticks.map((at) => label(at, clock(at).slice(0, 5))) : label(moment, clock(moment)));
    patch(this.#plot,
      svg("path", { class: "grid", d: [...[0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${WIDTH}`), ...ticks.map((at) => `M${x(at)} 0V${HEIGHT}`)].join("") }),
      series.map((points, index) => svg("path", { class: `line series-${index}`, d: points.map((point, at) => step(point, points[at - 1])).join("") })),
      pointed.map((point, index) => point && svg("path", { class: `line dot series-${index}`, d: step(point) })),
      pointer !== undefined && svg("path", { class: "marker", d: `M${x(moment)} 0V${HEIGHT}` }));
    patch(this.#legend, this.#names.map((name, index) =>
      h("li", {}, h("i", { class: `series-${index}` }), h("span", {}, name), h("b", {}, number(pointed[index]?.value)))));
  }
}
