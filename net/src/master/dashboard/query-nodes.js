// The query nodes, which hold the flushed segments of the collections that are loaded.

import { call, callAdded } from "./api.js";
import { action, badge, chooser, count, gauge, lines, notice, number, parameter, shorten, size } from "./dom.js";
import { area, may } from "./rights.js";
import { Table } from "./table.js";
/** @import { Tone } from "./dom.js" */

/**
 * @typedef {{participant: string, name: string, address: string, memory_bytes: string, used_bytes: string, segments: string,
 *   loading: string, draining: boolean, labels: {name: string, value: string}[], identity: string, host: string,
 *   last_replicas: string, failing: string, suspect: boolean, failure: string, serving: string, away?: boolean}} QueryNode
 * @typedef {{nodes: QueryNode[], away: QueryNode[], lacking: string, under_replicated: string, counts_replicas: boolean}} List
 * @typedef {{value: string, nodes: QueryNode[]}} Domain the nodes on one host, or with one value of a label
 */

const HOST = "host";
const ZONE = "zone";

/** @param {QueryNode} node */
const isFailing = (node) => !node.away && (node.suspect || node.failing !== "0");

/** @param {QueryNode} node @returns {[Tone, string]} */
function state(node) {
  if (node.away) return ["warn", "away"];
  if (node.draining) return ["warn", node.segments === "0" ? "drained" : "draining"];
  if (isFailing(node)) return ["bad", "failing"];
  return node.loading === "0" ? ["good", "ready"] : ["busy", "loading"];
}

/** @param {QueryNode[]} nodes @param {"memory_bytes" | "used_bytes" | "segments" | "serving" | "loading"} field */
const sum = (nodes, field) => nodes.reduce((total, node) => total + Number(node[field]), 0);

/** @param {QueryNode[]} nodes */
const running = (nodes) => nodes.filter((node) => !node.away);

/** @param {QueryNode[]} nodes */
const share = (nodes) => sum(running(nodes), "used_bytes") / (sum(running(nodes), "memory_bytes") || Infinity);

/** @param {QueryNode[]} all */
function memory(all) {
  const nodes = running(all);
  const text = `${size(sum(nodes, "used_bytes"))} of ${size(sum(nodes, "memory_bytes"))}`;
  return nodes.length > 0 && gauge(share(nodes), text, share(nodes) > 1 ? "warn" : "busy");
}

/** Nothing unless a load is under way. @param {QueryNode[]} nodes */
function progress(nodes) {
  const [assigned, loading] = [sum(running(nodes), "segments"), sum(running(nodes), "loading")];
  return loading > 0 && gauge(1 - loading / assigned, `${number(loading)} left`);
}

/** @param {QueryNode} node */
const labelsText = (node) => node.labels.map(({ name, value }) => `${name}=${value}`).join(", ");

/** @param {QueryNode} node @param {string} label */
const valueOf = (node, label) => (label === HOST ? node.host : node.labels.find(({ name }) => name === label)?.value ?? "");

/** @param {QueryNode} node */
function drainOrUndrain({ participant, name, draining }) {
  const label = draining ? "Undrain" : "Drain";
  return action({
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

/** @param {QueryNode} node */
const reassign = ({ participant, name }) => action({
  label: "Reassign",
  question: `Reassign the replicas of query node ${participant} (${name})?`,
  effect: "The node's restart grace period ends now, and other nodes load its replicas.",
  async run() {
    await call("/v2/query-nodes/drain", { participant });
    return `The cluster no longer waits for query node ${participant}.`;
  },
});

/** @param {QueryNode[]} nodes @param {string} label @returns {Domain[]} */
function domains(nodes, label) {
  /** @type {Map<string, Domain>} */
  const all = new Map();
  for (const node of nodes) {
    const value = valueOf(node, label);
    if (!all.has(value)) all.set(value, { value, nodes: [] });
    all.get(value)?.nodes.push(node);
  }
  return [...all.values()].sort((a, b) => a.value.localeCompare(b.value));
}

/** @param {Domain} domain */
function troubles({ nodes }) {
  const [away, failing] = [nodes.length - running(nodes).length, nodes.filter(isFailing).length];
  return lines([away > 0 && badge("warn", `${number(away)} away`), failing > 0 && badge("bad", `${number(failing)} failing`)]);
}

export class QueryNodes {
  /** False if the leader is too old to count loaded replicas. */
  countsReplicas = false;
  /** By their ids, with those that are away. @type {Map<string, QueryNode>} */
  #all = new Map();
  #lacking = 0;
  #underReplicated = 0;
  /** @type {Table<QueryNode>} */
  #table = new Table({
    title: "Query nodes",
    none: "No query nodes.",
    pageRows: 10,
    key: (row) => row.participant,
    text: (row) => `${row.participant} ${row.name} ${row.identity} ${row.address} ${row.host} ${labelsText(row)} ${state(row)[1]}`,
    columns: [
      { title: "Name", kind: "text", cell: (row) => row.name, order: (row) => row.name },
      { title: "Id", cell: (row) => row.participant },
      { title: "State", cell: (row) => badge(...state(row)), order: (row) => state(row)[1] },
      { title: "Memory", cell: (row) => memory([row]), order: (row) => share([row]) },
      { title: "Segments", kind: "number", cell: (row) => number(row.segments), order: (row) => Number(row.segments) },
      { title: "Loading", optional: true, cell: (row) => progress([row]) },
      { title: "Address and labels", kind: "text", optional: true, cell: (row) => lines([row.address, shorten(labelsText(row))]) },
      {
        title: "Action",
        kind: "actions",
        cell: (row) => may("write", area("collections")) && (row.away ? reassign(row) : drainOrUndrain(row)),
      },
    ],
  });
  /** @type {Table<QueryNode>} */
  #failures = new Table({
    title: "Failing loads",
    none: "",
    pageRows: 10,
    key: (row) => row.participant,
    text: (row) => `${row.participant} ${row.name} ${row.failure} failing`,
    columns: [
      { title: "Query node", kind: "text", cell: (row) => row.name, order: (row) => row.name },
      { title: "Id", cell: (row) => row.participant },
      { title: "Failed or overdue", kind: "number", cell: (row) => number(row.failing) },
      { title: "Last problem", kind: "text", cell: (row) => row.failure },
    ],
  });
  /** @type {Table<Domain>} */
  #domains = new Table({
    title: "Failure domains",
    none: "",
    pageRows: 10,
    key: (row) => row.value,
    text: (row) => [row.value, ...row.nodes.map((node) => node.name)].join(" "),
    columns: [
      { title: "Domain", kind: "text", cell: (row) => row.value || badge("quiet", "none"), order: (row) => row.value },
      { title: "Running nodes", kind: "number", cell: (row) => number(running(row.nodes).length) },
      { title: "Problems", optional: true, cell: troubles },
      { title: "Memory", cell: (row) => memory(row.nodes), order: (row) => share(row.nodes) },
      { title: "Loaded replicas", kind: "number", cell: (row) => number(sum(row.nodes, "serving")), order: (row) => sum(row.nodes, "serving") },
      { title: "Loading", optional: true, cell: (row) => progress(row.nodes) },
    ],
  });

  async load() {
    /** @type {List | null} */
    const list = await callAdded("/v2/query-nodes/list");
    const nodes = list ? [...list.nodes, ...list.away.map((node) => ({ ...node, away: true }))] : [];
    this.#all = new Map(nodes.map((node) => [node.participant, node]));
    this.#lacking = Number(list?.lacking ?? 0);
    this.#underReplicated = Number(list?.under_replicated ?? 0);
    this.countsReplicas = list?.counts_replicas ?? false;
  }

  /** With its value of a label, if it has one. Its id, if it has just joined or gone. @param {string} id */
  nameOf(id, label = "") {
    const node = this.#all.get(id);
    if (!node) return id;
    return valueOf(node, label) ? `${node.name} (${valueOf(node, label)})` : node.name;
  }

  warning() {
    if (this.#lacking > 0) {
      const title = `Too few replicas of ${count(this.#lacking, "segment")}.`;
      return notice("warn", title, "No other query node has capacity. Add or undrain a node, or load fewer replicas.");
    }
    const title = `Waiting for replicas of ${count(this.#underReplicated, "segment")}.`;
    return this.#underReplicated > 0 && notice("busy", title, "Their query nodes are loading or away. Stop no other node until they are loaded.");
  }

  /** The label that the user has chosen, or else the zone or the host. @param {QueryNode[]} nodes */
  #drawDomains(nodes) {
    const named = new Set(nodes.flatMap((node) => node.labels.map(({ name }) => name)));
    const labels = [...new Set([named.has(ZONE) ? ZONE : HOST, HOST, ...[...named].sort()])];
    const label = labels.includes(parameter("domain")) ? parameter("domain") : labels[0];
    return this.#domains.draw(domains(nodes, label), chooser("Group by", "domain", labels.map((name) => [name, `By ${shorten(name)}`])));
  }

  draw() {
    const nodes = [...this.#all.values()];
    const failing = nodes.filter(isFailing);
    return [
      nodes.length > 0 && this.#table.draw(nodes),
      failing.length > 0 && this.#failures.draw(failing),
      nodes.length > 1 && this.countsReplicas && this.#drawDomains(nodes),
    ];
  }
}
