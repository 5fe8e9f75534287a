// The channels of collections, and the writers that own them.

import { callAdded } from "./api.js";
import { link, number } from "./dom.js";
import { timeOf } from "./participants.js";
import { Extent, Table } from "./table.js";

/**
 * @typedef {{collection: string, channel: number, epoch: string}} Ownership
 * @typedef {{ownership: Ownership, writer: string, writer_name: string, writer_address: string, tick: string,
 *   collection_name: string}} Channel
 */

/** @param {Channel} channel */
const isOwned = (channel) => channel.writer !== "0";

/** @param {Channel} channel */
const owner = (channel) => (isOwned(channel) ? channel.writer_name : "no owner");

export class Channels {
  /** @type {Channel[]} */
  #all = [];
  #extent = new Extent();
  /** @type {Table<Channel>} */
  #table = new Table({
    title: "Channels",
    none: "No channels.",
    pageRows: 10,
    key: ({ ownership }) => `${ownership.collection}/${ownership.channel}`,
    text: (row) => `${row.collection_name} ${owner(row)} ${row.writer} ${row.writer_address}`,
    columns: [
      { title: "Collection", kind: "text", cell: (row) => link("segments", row.collection_name), order: (row) => row.collection_name },
      { title: "Channel", kind: "number", cell: (row) => String(row.ownership.channel) },
      { title: "Owner", kind: "text", cell: owner, order: owner },
      { title: "Owner id", optional: true, cell: (row) => isOwned(row) && row.writer },
      { title: "Epoch", kind: "number", optional: true, cell: (row) => isOwned(row) && number(row.ownership.epoch) },
      { title: "Tick", optional: true, cell: (row) => isOwned(row) && (timeOf(row.tick) || "none yet"), order: (row) => Number(row.tick) },
    ],
  });

  /** @param {string} [collection] the name of one; without it, all */
  async load(collection) {
    this.#all = await this.#extent.read(async (/** @type {Channel | undefined} */ last) => {
      const reply = await callAdded("/v2/channels/list", { collection, after: last?.ownership.collection });
      return reply ? [reply.channels, reply.more] : [[], false];
    });
  }

  /** The names of the owners, by the numbers of their channels. Only for the channels of one collection. */
  owners() {
    return new Map(this.#all.filter(isOwned).map((row) => [row.ownership.channel, row.writer_name]));
  }

  draw() {
    return this.#all.length > 0 && this.#table.draw(this.#all, this.#extent.draw(this.#all.length));
  }
}
