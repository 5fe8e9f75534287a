// The proxies, writers and query nodes of a vector database. The one with the oldest tick holds up the others.

import { PAGE_ITEMS, call } from "./api.js";
import { badge, time } from "./dom.js";
import { Extent, Table } from "./table.js";

/** @typedef {{id: string, role: string, name: string, address: string, tick: string, removing: boolean}} Participant */

/** A timestamp has Unix milliseconds above so many bits. */
const COUNTER_BITS = 18n;

/** @param {string} timestamp */
export const timeOf = (timestamp) => time(Number(BigInt(timestamp) >> COUNTER_BITS));

/** @param {Participant} participant */
const role = (participant) => participant.role.replace("PARTICIPANT_ROLE_", "").replace("_", " ").toLowerCase();

export class Participants {
  /** @type {Participant[]} */
  #all = [];
  #extent = new Extent();
  /** @type {Table<Participant>} */
  #table = new Table({
    title: "Participants",
    none: "No participants.",
    pageRows: 10,
    key: (row) => row.id,
    text: (row) => `${row.id} ${row.name} ${role(row)} ${row.address}`,
    columns: [
      { title: "Name", kind: "text", cell: (row) => row.name, order: (row) => row.name },
      { title: "Id", cell: (row) => row.id },
      { title: "Role", cell: role, order: role },
      { title: "State", optional: true, cell: (row) => row.removing && badge("warn", "leaving") },
      { title: "Last tick", cell: (row) => timeOf(row.tick), order: (row) => Number(row.tick) },
      { title: "Address", kind: "text", optional: true, cell: (row) => row.address },
    ],
  });

  async load() {
    this.#all = await this.#extent.read(async (/** @type {Participant | undefined} */ last) => {
      const reply = await call("/v1/participants/list", { after: last?.id, limit: PAGE_ITEMS });
      return [reply.participants, reply.more];
    });
  }

  draw() {
    return this.#all.length > 0 && this.#table.draw(this.#all, this.#extent.draw(this.#all.length));
  }
}
