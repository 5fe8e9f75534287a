// The load of the whole cluster: its capacity, its last backup, and charts of the last minutes.

import { quantity } from "./amounts.js";
import { call } from "./api.js";
import { duration, gauge, h, number, panel } from "./dom.js";

/**
 * @typedef {{age_ms: string, requests: string, timed_requests: string, request_us: string, syncs: string, sync_us: string}} Sample
 * @typedef {{resource: string, reserved: string, offered: string}} Capacity
 * @typedef {{requests: number, timed_requests: number, request_us: number, syncs: number, sync_us: number}} Rates
 *   How much each counter grew per second, added up over the masters
 */

const BAR_MS = 15_000;
const BARS = 60;
const COUNTERS = /** @type {const} */ (["requests", "timed_requests", "request_us", "syncs", "sync_us"]);
/** From this share on, a gauge warns. */
const FULL_SHARE = 0.9;

/** The last answer. @type {{masters: {samples: Sample[]}[], capacity: Capacity[], last_backup_wall_ms: string} | null} */
let load = null;

export async function loadActivity() {
  load = await call("/v2/overview/get-load");
}

export function lastBackup() {
  if (!load) return "?";
  return Number(load.last_backup_wall_ms) ? `${duration(Date.now() - Number(load.last_backup_wall_ms))} ago` : "None";
}

/** One item for each bar, the oldest first; null where no master has samples. @returns {(Rates | null)[]} */
function rates() {
  /** @type {(Rates | null)[]} */
  const bars = Array(BARS).fill(null);

  for (const { samples } of load?.masters ?? []) {
    bars.forEach((sum, place) => {
      const newestMs = (BARS - 1 - place) * BAR_MS;
      const before = samples.filter(({ age_ms }) => Number(age_ms) >= newestMs + BAR_MS).at(-1) ?? samples[0];
      const after = samples.filter(({ age_ms }) => Number(age_ms) >= newestMs).at(-1);
      if (!after || after === before) return;

      const seconds = (Number(before.age_ms) - Number(after.age_ms)) / 1000;
      const total = sum ?? { requests: 0, timed_requests: 0, request_us: 0, syncs: 0, sync_us: 0 };
      for (const name of COUNTERS) total[name] += (Number(after[name]) - Number(before[name])) / seconds;
      bars[place] = total;
    });
  }
  return bars;
}

/** @param {number} value */
const rounded = (value) => (value < 100 ? String(Number(value.toPrecision(2))) : number(Math.round(value)));

/** @param {string} title @param {string} unit @param {number[]} values NaN where there is none */
function chart(title, unit, values) {
  const known = values.filter(Number.isFinite);
  const highest = Math.max(0, ...known);
  const newest = known.at(-1);

  // The content security policy forbids inline styles, so each bar is a vertical progress element.
  const bars = values.map((value) => h("progress", { value: value / highest || 0, title: Number.isFinite(value) && `${rounded(value)}${unit}` }));
  return h("figure", { class: "chart busy", "aria-label": title },
    h("figcaption", {}, title, h("strong", {}, newest === undefined ? "no data yet" : `${rounded(newest)}${unit}`)),
    h("div", { "aria-hidden": true }, ...bars),
    h("p", { class: "quiet" }, `Last ${duration(BARS * BAR_MS)}`, known.length > 0 && `, at most ${rounded(highest)}${unit}`));
}

export function charts() {
  const bars = rates();
  /** @param {(rates: Rates) => number} read */
  const each = (read) => bars.map((it) => (it ? read(it) : NaN));

  return h("div", { class: "charts" },
    chart("Requests", "/s", each((it) => it.requests)),
    chart("Mean latency", " ms", each((it) => it.request_us / it.timed_requests / 1000)),
    chart("Mean fsync time", " ms", each((it) => it.sync_us / it.syncs / 1000)));
}

/** Nothing while there is no executor, or the user may not read the executors. */
export function capacityPanel() {
  const offered = load?.capacity.filter((it) => Number(it.offered) > 0) ?? [];
  const rows = offered.map(({ resource: name, reserved, offered }) => {
    const share = Number(reserved) / Number(offered);
    const text = `${quantity({ name, amount: reserved })} of ${quantity({ name, amount: offered })} reserved`;
    return h("div", {}, h("dt", {}, name), h("dd", {}, gauge(share, text, share >= FULL_SHARE ? "warn" : "busy")));
  });
  return rows.length > 0 && panel("Capacity", [], h("dl", { class: "facts" }, ...rows));
}
