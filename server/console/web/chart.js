// A line chart of the last two minutes.

import { h, patch, section, svg } from "./dom.js";
import { number } from "./format.js";

const WINDOW_MILLIS = 120_000;
/** Samples further apart than this are not connected. */
const GAP_MILLIS = 15_000;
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

export class Chart {
  /** @type {{at: number, values: Map<string, number | undefined>}[]} */
  #samples = [];
  /** @type {number | undefined} The pointer's place, from 0 at the left to 1. */
  #pointer;
  #axis = h("div", { class: "axis", "aria-hidden": "true" });
  #legend = h("ul", { class: "legend" });
  #plot;

  /** @param {string} title */
  constructor(title) {
    this.#plot = svg("svg", {
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `${title}, last two minutes`,
      pointermove: (/** @type {PointerEvent} */ event) => {
        const { left, width } = this.#plot.getBoundingClientRect();
        this.#draw((event.clientX - left) / width);
      },
      pointerleave: () => this.#draw(undefined),
    });
    const times = h("div", { class: "times", "aria-hidden": "true" }, ["2 min ago", "1 min ago", "now"].map((text) => h("span", {}, text)));
    this.element = section(title, h("div", { class: "chart" }, this.#axis, this.#plot, times), this.#legend);
    this.#draw(undefined);
  }

  /** @param {[string, number | undefined][]} values The current value of at most `SERIES_MAX` series. */
  add(values) {
    const at = performance.now();
    this.#samples = [...this.#samples.filter((sample) => at - sample.at <= WINDOW_MILLIS), { at, values: new Map(values) }];
    this.#draw(this.#pointer);
  }

  /** @param {number | undefined} pointer */
  #draw(pointer) {
    this.#pointer = pointer;
    const last = this.#samples.at(-1);
    const names = [...(last?.values.keys() ?? [])];
    const end = axisEnd(Math.max(0, ...this.#samples.flatMap(({ values }) => names.map((name) => values.get(name) ?? 0))));
    const x = (/** @type {number} */ at) => WIDTH * (1 - ((last?.at ?? 0) - at) / WINDOW_MILLIS);
    const line = (/** @type {string} */ name) => {
      let [path, previous] = ["", -Infinity];
      for (const { at, values } of this.#samples) {
        const value = values.get(name);
        if (value === undefined) continue;
        const point = `${x(at).toFixed(1)} ${(HEIGHT * (1 - value / end)).toFixed(1)}`;
        path += at - previous > GAP_MILLIS ? `M${point}L${point}` : `L${point}`;
        previous = at;
      }
      return path;
    };
    const dot = (/** @type {number | undefined} */ value) => (value === undefined ? "" : `M${WIDTH} ${HEIGHT * (1 - value / end)}h0`);
    const pointed = pointer === undefined ? undefined : this.#samples.find(({ at }) => x(at) >= pointer * WIDTH);
    patch(this.#axis, [end, end / 2, 0].map((value) => h("span", {}, number(value))));
    patch(this.#plot,
      svg("path", { class: "grid", d: [0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${WIDTH}`).join("") }),
      names.map((name, index) => svg("path", { class: `line series-${index}`, d: line(name) })),
      names.map((name, index) => svg("path", { class: `line dot series-${index}`, d: dot(last?.values.get(name)) })),
      pointed && svg("path", { class: "marker", d: `M${x(pointed.at)} 0V${HEIGHT}` }));
    patch(this.#legend, names.map((name, index) =>
      h("li", {}, h("i", { class: `series-${index}` }), h("span", {}, name), h("b", {}, number((pointed ?? last)?.values.get(name))))));
  }
}
