// Numbers, sizes and times as text.

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SMALL = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

/** @param {number | null | undefined} value */
export function number(value) {
  if (value === null || value === undefined) return "–";
  return (Math.abs(value) < 10 ? SMALL : WHOLE).format(value);
}

/**
 * @param {number} count
 * @param {string} one
 * @param {string} many
 */
export function counted(count, one, many = `${one}s`) {
  return `${number(count)} ${count === 1 ? one : many}`;
}

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${number(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number | null | undefined} millis */
export function duration(millis) {
  if (millis === null || millis === undefined) return "–";
  const seconds = Math.round(millis / 1000);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${number(seconds / 86_400)} d`;
}

/** @type {Record<string, number>} */
const UNITS = { KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40, min: 60, h: 3600, d: 86_400 };

/**
 * What `number`, `size` or `duration` has written, for sorting. Other text is -1.
 * @param {string} text
 */
export function magnitude(text) {
  const [, digits, unit] = /^([\d,.]+) ?(\w*)/.exec(text) ?? [];
  return digits ? Number(digits.replaceAll(",", "")) * (Object.hasOwn(UNITS, unit) ? UNITS[unit] : 1) : -1;
}

/**
 * ISO 8601 in UTC, or the number if it is beyond the range of dates.
 * @param {number | bigint} millis
 */
export function time(millis) {
  const date = new Date(Number(millis));
  return Number.isNaN(date.getTime()) ? String(millis) : date.toISOString();
}

/**
 * @template T
 * @param {T[]} items
 * @param {(item: T) => number} valueOf
 */
export function sum(items, valueOf) {
  return items.reduce((total, item) => total + valueOf(item), 0);
}

/**
 * The items with the same key, in the order of their first.
 * @template T
 * @param {T[]} items
 * @param {(item: T) => string} keyOf
 */
export function groups(items, keyOf) {
  return [...Map.groupBy(items, keyOf).values()];
}
