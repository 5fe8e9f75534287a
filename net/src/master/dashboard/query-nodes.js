// The query nodes, which hold the flushed segments of the collections that are loaded.

import { call, callAdded } from "./api.js";
import { action, badge, count, gauge, notice, number, size } from "./dom.js";
import { area, may } from "./rights.js";
import { Table } from "./table.js";
/** @import { Tone } from "./dom.js" */

/**
 * @typedef {{participant: string, name: string, address: string, memory_bytes: string, used_bytes: string, segments: string,
 *   loading: string, draining: boolean}} QueryNode
 */

/** @param {QueryNode} node @returns {[Tone, string]} */
function state({ draining, segments, loading }) {
  if (draining) return ["warn", segments === "0" ? "drained" : "draining"];
  return loading === "0" ? ["good", "ready"] : ["busy", "loading"];
}

/** @param {QueryNode} node */
const share = (node) => Number(node.used_bytes) / (Number(node.memory_bytes) || Infinity);

/** @param {QueryNode} node */
function drainOrUndrain({ participant, name, draining }) {
  const label = draining ? "Undrain" : "Drain";
  return may("write", area("collections")) && action({
    label,
    question: `${label} query node ${participant} (${name})?`,
    effect: draining
      ? "The node accepts segments again."
      : "Segments move to nodes with free memory. This node accepts no new segments, and serves each current one until it has moved.",
    async run() {
      await call("/v2/query-nodes/drain", { participant, undo: draining });
      return `Query node ${participant} accepts ${draining ? "segments again" : "no new segments"}.`;
    },
  });
}

export class QueryNodes {
  /** By their ids. @type {Map<string, QueryNode>} */
  #all = new Map();
  #lacking = 0;
  /** @type {Table<QueryNode>} */
  #table = new Table({
    title: "Query nodes",
    none: "No query nodes.",
    pageRows: 10,
    key: (row) => row.participant,
    text: (row) => `${row.participant} ${row.name} ${row.address} ${state(row)[1]}`,
    columns: [
      { title: "Name", kind: "text", cell: (row) => row.name, order: (row) => row.name },
      { title: "Id", cell: (row) => row.participant },
      { title: "State", cell: (row) => badge(...state(row)), order: (row) => state(row)[1] },
      { title: "Memory", cell: (row) => gauge(share(row), `${size(row.used_bytes)} of ${size(row.memory_bytes)}`), order: share },
      { title: "Segments", kind: "number", cell: (row) => number(row.segments), order: (row) => Number(row.segments) },
      { title: "Loading", kind: "number", optional: true, cell: (row) => row.loading !== "0" && number(row.loading) },
      { title: "Address", kind: "text", optional: true, cell: (row) => row.address },
      { title: "Action", kind: "actions", cell: drainOrUndrain },
    ],
  });

  async load() {
    /** @type {{nodes: QueryNode[], lacking: string}} */
    const { nodes, lacking } = await callAdded("/v2/query-nodes/list") ?? { nodes: [], lacking: "0" };
    this.#all = new Map(nodes.map((node) => [node.participant, node]));
    this.#lacking = Number(lacking);
  }

  /** Its id, if it has just joined or gone. @param {string} id */
  nameOf(id) {
    return this.#all.get(id)?.name ?? id;
  }

  warning() {
    const title = `Too few replicas of ${count(this.#lacking, "segment")}.`;
    return this.#lacking > 0 && notice("warn", title, "No other query node has capacity. Add or undrain a node, or load fewer replicas.");
  }

  draw() {
    return this.#all.size > 0 && this.#table.draw([...this.#all.values()]);
  }
}
