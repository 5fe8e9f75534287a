// The tables of sources, their relays and migration workers.

import { badge, buttons, code, facts, link, number, word } from "./dom.js";
import { enableOrDisable, removeWorker, transfer } from "./source-actions.js";
import { Table } from "./table.js";
/** @import { Tone } from "./dom.js" */
/** @import { Observed, Status } from "./migration.js" */

/**
 * @typedef {{host: string, port: number, user: string, flavor: string, enable_gtid: boolean}} Server
 * @typedef {{name: string, file?: {path: string}, mysql?: Server, mysql_tls?: {server: Server}}} Config
 * @typedef {{config: Config, disabled: boolean, relay: string, relay_follows: boolean, home: string}} Source
 * @typedef {{worker: string, epoch: string, releasing: boolean, next: string}} Bound
 * @typedef {{name: string, address: string, lease: string, relay: string, relay_observed?: Observed, last_source: string}} Worker
 * @typedef {{worker: Worker, stage: string, source: string}} WorkerStatus
 */

const MYSQL_PORT = 3306;
/** @type {Record<string, Tone | undefined>} */
const WORKER_TONES = { offline: "bad", bound: "good", relay: "busy" };

/**
 * The state of a subtask or a relay, from what was asked of it and what its worker says.
 * @param {string} expected @param {Observed | undefined} observed @param {boolean} hasWorker @returns {[Tone, string]}
 */
export function unitState(expected, observed, hasWorker) {
  const stage = word(observed?.stage ?? "STAGE_NEW");
  if (stage === "finished") return ["good", "finished"];
  if (expected === "STAGE_PAUSED") return ["warn", hasWorker && stage === "running" ? "pausing" : "paused"];
  if (!hasWorker) return ["bad", "no worker"];
  if (observed?.error) return ["bad", "failing"];
  return stage === "running" ? ["good", "running"] : ["busy", "starting"];
}

/** @param {Source} source @param {Worker} [worker] */
const relayState = (source, worker) => unitState(source.relay, worker?.relay_observed, Boolean(worker && worker.lease !== "0"));

/** The worst state among the relays of a source. @param {Status} status */
function relayBadge({ source, relays }) {
  const states = relays.map((worker) => relayState(source, worker));
  return source.relay !== "STAGE_UNSPECIFIED" && badge(...(states.find(([tone]) => tone === "bad") ?? states[0] ?? relayState(source)));
}

/** @param {Status} status @returns {[Tone, string]} */
function sourceState({ source, bound }) {
  if (source.disabled) return ["warn", "disabled"];
  if (!bound) return ["bad", "no worker"];
  return bound.releasing ? ["busy", "moving"] : ["good", "bound"];
}

/** @param {Status} status */
function upstream({ source: { config } }) {
  const server = config.mysql ?? config.mysql_tls?.server;
  if (!server) return config.file?.path ?? "";

  const address = `${server.user}@${server.host}:${server.port || MYSQL_PORT}`;
  return [address, server.flavor, config.mysql_tls && "TLS", server.enable_gtid && "GTID"].filter(Boolean).join(", ");
}

/** The worker of a source, or why it has none. @param {Status} status */
const holder = ({ bound, waiting }) => (bound ? [bound.worker, bound.next].filter(Boolean).join(" → ") : waiting);

/** @param {string} name */
const sourceLink = (name) => name && link("migration", name);

/** @param {Status} status */
export const sourceFacts = (status) => facts({
  State: badge(...sourceState(status)),
  Upstream: code(upstream(status)),
  Worker: holder(status),
  Epoch: status.bound && number(status.bound.epoch),
  "Preferred worker": status.source.home,
  Relay: status.source.relay_follows && "follows the source from worker to worker",
});

/** @param {() => WorkerStatus[]} workers @returns {Table<Status>} */
export const sourceTable = (workers) => new Table({
  title: "Sources",
  none: "No sources. Add one with “quorate source create”.",
  pageRows: 15,
  key: ({ source }) => source.config.name,
  text: (status) => [status.source.config.name, sourceState(status)[1], upstream(status), holder(status)].join(" "),
  columns: [
    { title: "Source", kind: "text", cell: ({ source }) => sourceLink(source.config.name), order: ({ source }) => source.config.name },
    { title: "State", cell: (status) => badge(...sourceState(status)), order: (status) => sourceState(status)[1] },
    { title: "Upstream", kind: "text", cell: (status) => code(upstream(status)) },
    { title: "Worker", kind: "text", cell: holder },
    { title: "Relay", optional: true, cell: relayBadge },
    { title: "Subtasks", kind: "number", cell: ({ subtasks }) => number(subtasks.length) },
    { title: "Action", kind: "actions", cell: (status) => buttons([transfer(status, workers()), enableOrDisable(status)]) },
  ],
});

/** @param {() => Source} source @returns {Table<Worker>} */
export const relayTable = (source) => new Table({
  title: "Relays",
  none: "No worker relays this source.",
  key: (worker) => worker.name,
  text: (worker) => `${worker.name} ${relayState(source(), worker)[1]}`,
  columns: [
    { title: "Worker", kind: "text", cell: (worker) => worker.name },
    { title: "State", cell: (worker) => badge(...relayState(source(), worker)) },
    { title: "Position", kind: "text", cell: (worker) => worker.relay_observed?.position },
    { title: "Error", kind: "text", optional: true, cell: (worker) => worker.relay_observed?.error },
  ],
});

/** @returns {Table<WorkerStatus>} */
export const workerTable = () => new Table({
  title: "Workers",
  none: "No migration workers. Start one with “quorate worker run”.",
  pageRows: 15,
  key: ({ worker }) => worker.name,
  text: ({ worker, stage, source }) => [worker.name, word(stage), source, worker.relay, worker.address].join(" "),
  columns: [
    { title: "Worker", kind: "text", cell: ({ worker }) => worker.name, order: ({ worker }) => worker.name },
    { title: "State", cell: ({ stage }) => badge(WORKER_TONES[word(stage)] ?? "quiet", word(stage)), order: ({ stage }) => stage },
    { title: "Source", cell: ({ source }) => sourceLink(source) },
    { title: "Relays", optional: true, cell: ({ worker }) => sourceLink(worker.relay) },
    { title: "Previous source", optional: true, cell: ({ worker, source }) => !source && sourceLink(worker.last_source) },
    { title: "Address", kind: "text", optional: true, cell: ({ worker }) => worker.address },
    { title: "Action", kind: "actions", cell: removeWorker },
  ],
});
