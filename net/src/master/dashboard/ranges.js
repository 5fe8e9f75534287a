// Ranges of keys, as core/src/state/rights has them. A key is a string with one character for each byte, so `<` is the store's order.

/** @typedef {{start: string, end: string}} Range `end` is the first key beyond it */

export const FRAME = "/_frame/";
/** The end of a range that has none: it sorts after every byte. */
export const NO_END = "\u0100";

/** The key that a text is in UTF-8. @param {string} text */
export const keyOf = (text) => String.fromCharCode(...new TextEncoder().encode(text));

/** @param {string} key @returns {Range} */
export const single = (key) => ({ start: key, end: `${key}\0` });

/** All keys that begin with a prefix. @param {string} prefix @returns {Range} */
export function under(prefix) {
  const stem = prefix.replace(/\xff+$/, "");
  const end = stem ? stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1) : NO_END;
  return { start: prefix || "\0", end };
}

/** @param {{key?: string, range_end?: string}} range as etcd's API writes it @returns {Range} */
export function fromEtcd({ key = "", range_end = "" }) {
  if (!range_end) return single(atob(key));
  return { start: atob(key), end: atob(range_end) === "\0" ? NO_END : atob(range_end) };
}

/** @param {Range} range */
export const toEtcd = ({ start, end }) => ({ key: btoa(start), range_end: btoa(end === NO_END ? "\0" : end) });

/** Whether a range names Quorate's own things. A wider range names only the users' keys. @param {Range} range */
export const isOfRecords = ({ start, end }) => start.startsWith(FRAME) && (end.startsWith(FRAME) || end === under(FRAME).end);

/** The same keys, as sorted ranges that do not touch. @param {Range[]} ranges */
export function merged(ranges) {
  /** @type {Range[]} */
  const all = [];
  for (const { start, end } of ranges.toSorted((a, b) => Number(a.start > b.start) - Number(a.start < b.start))) {
    const last = all.at(-1);
    if (!last || last.end < start) all.push({ start, end });
    else if (last.end < end) last.end = end;
  }
  return all;
}

/** The parts of some ranges that lie inside another. @param {Range[]} ranges @param {Range} outer @returns {Range[]} */
export function within(ranges, outer) {
  return ranges
    .map(({ start, end }) => ({ start: start > outer.start ? start : outer.start, end: end < outer.end ? end : outer.end }))
    .filter(({ start, end }) => start < end);
}
