// Collections, how full their segments are, and who serves them.

import { BATCH_REQUESTS, PAGE_ITEMS, call, readMany } from "./api.js";
import { Channels } from "./channels.js";
import { action, badge, count, gauge, heading, link, number, search, shorten, word } from "./dom.js";
import { Participants, timeOf } from "./participants.js";
import { Places } from "./places.js";
import { QueryNodes } from "./query-nodes.js";
import { area, may } from "./rights.js";
import { Extent, Table } from "./table.js";
import { Ticks } from "./ticks.js";
/** @import { Tone, View } from "./dom.js" */

/**
 * @typedef {{id: string, name: string, description: string, channels: number, segment_rows: string}} Collection
 * @typedef {{id: string, collection: string, partition: string, channel: number, state: string, rows: string, rooms: {rows: string}[],
 *   opened: string}} Segment
 */

/** @type {Record<string, Tone | undefined>} */
const TONES = { growing: "busy", sealed: "warn", flushing: "warn", flushed: "good" };

/** @param {Collection} collection */
const seal = ({ name }) => may("write", area("collections")) && action({
  label: "Seal",
  question: `Seal the growing segments of ${name}?`,
  effect: "Sealed segments accept no new reservations and are flushed soon. New rows go to new segments.",
  async run() {
    for (let sealed = 0; ; ) {
      const reply = await call("/v1/segments/seal", { collection: name });
      sealed += reply.sealed.length;
      if (!reply.more) return `Sealed ${count(sealed, "segment")} of ${name}.`;
    }
  },
});

/** @param {string} [name] of one collection; without it, all @returns {View} */
export function segmentsView(name) {
  /** @type {Collection[]} */
  let collections = [];
  /** @type {Segment[]} */
  let segments = [];
  /** By their ids, which are never reused; undefined for a dropped one. @type {Map<string, Collection | undefined>} */
  const known = new Map();
  const [collectionExtent, segmentExtent] = [new Extent(), new Extent()];
  const [participants, ticks, channels, nodes] = [new Participants(), new Ticks(), new Channels(), new QueryNodes()];
  const places = new Places(channels, nodes);
  const owner = (/** @type {Segment} */ segment) => known.get(segment.collection)?.name ?? segment.collection;
  const share = (/** @type {Segment} */ segment) => Number(segment.rows) / Number(known.get(segment.collection)?.segment_rows ?? Infinity);
  const tone = (/** @type {Segment} */ segment) => TONES[word(segment.state)] ?? "quiet";

  /** @type {Table<Collection>} */
  const collectionTable = new Table({
    title: "Collections",
    none: "No collections. Create one with “quorate collection create”.",
    pageRows: 10,
    key: (row) => row.id,
    text: (row) => `${row.name} ${row.description}`,
    columns: [
      { title: "Collection", kind: "text", cell: (row) => link("segments", row.name), order: (row) => row.name },
      { title: "Channels", kind: "number", cell: (row) => number(row.channels) },
      { title: "Description", kind: "text", cell: (row) => (name ? row.description : shorten(row.description)) },
      { title: "Max rows per segment", kind: "number", cell: (row) => number(row.segment_rows) },
      { title: "Action", kind: "actions", cell: seal },
    ],
  });
  /** @type {Table<Segment>} */
  const segmentTable = new Table({
    title: "Segments",
    none: "No segments. A segment is created when a proxy reserves space for rows.",
    key: (row) => row.id,
    text: (row) => `${row.id} ${owner(row)} ${word(row.state)} ${places.servers(row).text}`,
    columns: [
      { title: "Segment", cell: (row) => row.id, order: (row) => Number(row.id) },
      { title: "State", cell: (row) => badge(tone(row), word(row.state)), order: (row) => row.state },
      name
        ? { title: "Served by", kind: "text", optional: true, cell: (row) => places.cell(row) }
        : { title: "Collection", kind: "text", cell: owner, order: owner },
      { title: "Other replicas", kind: "text", optional: true, cell: (row) => places.others(row) },
      { title: "Partition", cell: (row) => (row.partition === row.collection ? "_default" : row.partition) },
      { title: "Channel", kind: "number", cell: (row) => String(row.channel) },
      {
        title: "Full",
        cell: (row) => known.get(row.collection) && gauge(share(row), `${Math.floor(share(row) * 100)} %`, tone(row)),
        order: share,
      },
      { title: "Rows", kind: "number", cell: (row) => number(row.rows), order: (row) => Number(row.rows) },
      { title: "Reserved rows", kind: "number", cell: (row) => number(row.rooms.reduce((sum, room) => sum + Number(room.rows), 0)) },
      { title: "Opened", cell: (row) => timeOf(row.opened) },
    ],
  });

  const listCollections = () => collectionExtent.read(async (/** @type {Collection | undefined} */ last) => {
    const reply = await call("/v1/collections/list", { after: last?.id, limit: PAGE_ITEMS });
    return [reply.collections, reply.more];
  });

  return {
    async load() {
      collections = name ? [await call("/v1/collections/get", { name })] : await listCollections();
      for (const collection of collections) known.set(collection.id, collection);
      segments = await segmentExtent.read(async (/** @type {Segment | undefined} */ last) => {
        const reply = await call("/v1/segments/list", { collection: name ? collections[0].id : "0", after: last?.id, limit: PAGE_ITEMS });
        return [reply.segments, reply.more];
      });
      const missing = [...new Set(segments.map((segment) => segment.collection))].filter((id) => !known.has(id)).slice(0, BATCH_REQUESTS);
      const replies = await readMany(missing.map((id) => ({ get_collection: { id } })));
      missing.forEach((id, place) => known.set(id, replies[place]?.collection));

      await Promise.all([channels.load(name), nodes.load(), !name && participants.load()]);
      if (!name) return;
      segmentTable.select(segments);
      await places.load(name, segmentTable.shown);
    },
    head: () => heading(name ? `Segments of ${name}` : "Segments", search("Search name, id, state")),
    body: () => [
      !name && nodes.warning(),
      collectionTable.draw(collections, collectionExtent.draw(collections.length)),
      places.draw(),
      !name && ticks.draw(),
      channels.draw(),
      ...(name ? [] : nodes.draw()),
      participants.draw(),
      segmentTable.draw(segments, segmentExtent.draw(segments.length)),
    ],
  };
}
