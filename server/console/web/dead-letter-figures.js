// A subscription's waiting dead letters, their rate and their oldest age, for a cell or a tile.

import { h } from "./dom.js";
import { duration, number } from "./format.js";

/**
 * The count comes first, because tables sort by it.
 * @param {import("./api.js").DeadLetterFigures | undefined} figures Unknown until the broker has answered.
 * @returns {import("./dom.js").Child}
 */
export function deadLetterFigures(figures) {
  if (!figures) return "–";
  const { deadLetters = 0, deadLetterRate = 0, oldestDeadLetterAgeMillis } = figures;
  if (!deadLetters && !deadLetterRate) return "0";
  return [
    h("span", { class: "warn" }, number(deadLetters)),
    h("div", { class: "aside figures" },
      h("span", {}, `${number(deadLetterRate)} new/s,`), " ", h("span", {}, `oldest ${duration(oldestDeadLetterAgeMillis)}`)),
  ];
}
