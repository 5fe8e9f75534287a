// The ticks of proxies and writers, and whom they wait for. A stuck one holds up all reads.

import { callAdded, readMany } from "./api.js";
import { leaderKnows } from "./cluster.js";
import { badge, duration, number } from "./dom.js";
import { timeOf } from "./participants.js";
import { area, loadRights, may } from "./rights.js";
import { Table } from "./table.js";
/** @import { Ownership } from "./channels.js" */

/**
 * @typedef {{tick: string, lag_ms: string, registered: number, slowest: string, slowest_name: string, unread?: Ownership,
 *   stuck: boolean}} Barrier
 * @typedef {Barrier & {of: string, culprit: string, wasStuck: boolean}} Tick
 */

/** The feature level that has brought the call. */
const LEVEL = 10;
/** Each tick with the role of those who send it. */
const ROLES = { proxies: "proxy", writers: "writer" };

/** The last answer; empty while it cannot be known. @type {Tick[]} */
let ticks = [];

/** @param {Barrier} barrier @param {string} role */
async function culpritOf({ unread, slowest, slowest_name }, role) {
  if (!unread) return slowest === "0" ? "" : `${role} ${slowest} (${slowest_name})`;

  const [reply] = await readMany([{ get_collection: { id: unread.collection } }]);
  return `channel ${unread.channel} of ${reply?.collection.name ?? unread.collection}, which no writer reads`;
}

/** @returns {Promise<Tick[]>} */
async function readTicks() {
  if (!leaderKnows(LEVEL)) return [];
  await loadRights();
  const status = may("read", area("collections")) && await callAdded("/v2/ticks/get");
  if (!status) return [];

  return Promise.all(Object.entries(ROLES).map(async ([of, role]) => {
    const wasStuck = ticks.some((tick) => tick.of === of && tick.stuck);
    return { ...status[of], of, wasStuck, culprit: await culpritOf(status[of], role) };
  }));
}

export async function loadTicks() {
  try {
    ticks = await readTicks();
  } catch (error) {
    ticks = [];
    throw error;
  }
}

/** @param {Tick} tick */
const lag = ({ lag_ms }) => (Number(lag_ms) < 1000 ? `${lag_ms} ms` : duration(Number(lag_ms)));

/** The first writer after a pause begins far behind, and has caught up at the next look. @param {Tick} tick */
const isStuck = (tick) => tick.stuck && tick.wasStuck;

/** Whether anybody sends it, or should. @param {Tick} tick */
const isInUse = (tick) => tick.registered > 0 || Boolean(tick.unread);

export class Ticks {
  /** @type {Table<Tick>} */
  #table = new Table({
    title: "Ticks",
    none: "No ticks.",
    key: (row) => row.of,
    text: (row) => `${row.of} ${row.culprit} ${isStuck(row) ? "stuck" : ""}`,
    columns: [
      { title: "Role", cell: (row) => row.of },
      { title: "State", optional: true, cell: (row) => isStuck(row) && badge("bad", "stuck") },
      { title: "Tick", cell: (row) => timeOf(row.tick) || "none yet" },
      { title: "Lag", kind: "number", cell: (row) => isInUse(row) && lag(row) },
      { title: "Registered", kind: "number", cell: (row) => number(row.registered) },
      { title: "Waiting for", kind: "text", cell: (row) => row.culprit },
    ],
  });

  draw() {
    return ticks.some(isInUse) && this.#table.draw(ticks);
  }
}
