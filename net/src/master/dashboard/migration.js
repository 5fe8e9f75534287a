// The subtasks of data migrations, and how far they are.

import { PAGE_ITEMS, call } from "./api.js";
import { badge, buttons, duration, gauge, h, heading, lines, link, number, search, word } from "./dom.js";
import { deleteSource, enableOrDisable, rebalance, relayActions, subtaskActions, transfer } from "./source-actions.js";
import { relayTable, sourceFacts, sourceTable, unitState, workerTable } from "./sources.js";
import { Extent, Table } from "./table.js";
/** @import { Child, View } from "./dom.js" */
/** @import { Bound, Source, Worker, WorkerStatus } from "./sources.js" */
/** @import { Column } from "./table.js" */

/**
 * @typedef {{stage: string, error: string, position: string}} Observed
 * @typedef {{source: string, task: string, position: string, lag_seconds?: string,
 *   load?: {rows: string, total: string, rate: string}}} Progress
 * @typedef {{source: string, task: string, mode: string, target: string, expected: string, load_worker: string, observed?: Observed,
 *   progress?: Progress}} Subtask
 * @typedef {{source: Source, bound?: Bound, waiting: string, relays: Worker[], subtasks: Subtask[]}} Status
 * @typedef {Subtask & {status: Status}} Row
 */

/** In seconds; -1 if the subtask has none. @param {Row} row */
const lag = (row) => Number(row.progress?.lag_seconds ?? -1);

/** @param {Row} row */
const stage = ({ expected, observed, status }) => unitState(expected, observed, Boolean(status.bound));

/** Why a subtask does not advance. @param {Row} row */
function note(row) {
  if (row.observed?.error) return row.observed.error;
  if (row.status.source.disabled) return "its source is disabled";
  return stage(row)[1] === "no worker" ? row.status.waiting : "";
}

/** @param {Row} row @returns {Child} */
function progress(row) {
  // Only the worker's text for people has the size of a dump.
  if (row.load_worker && row.target) return row.observed?.position;

  const { position = "", load } = row.progress ?? {};
  // The position in a file is a number, unless a worker of the user's own has another idea of it.
  if (!load) return row.status.source.config.file && /^\d+$/.test(position) ? `at byte ${number(position)}` : position;

  const [rows, total, rate] = [load.rows, load.total, load.rate].map(Number);
  const seconds = rate > 0 ? Math.floor((total - rows) / rate) : 0;
  const parts = [`${number(rows)} of ${number(total)} rows`, rate > 0 && `${number(rate)} rows/s`, seconds > 0 && `${duration(seconds * 1000)} left`];
  return gauge(rows / Math.max(1, total), parts.filter(Boolean).join(", "));
}

/** A page of sources, with the progress of each subtask in that. @param {object} request @returns {Promise<[Status[], boolean]>} */
async function readSources(request) {
  /** @type {{sources: Status[], more: boolean, progress: Progress[]}} */
  const reply = await call("/v2/sources/list", request);
  const known = new Map(reply.progress.map((one) => [`${one.source}/${one.task}`, one]));

  for (const subtask of reply.sources.flatMap((status) => status.subtasks)) subtask.progress = known.get(`${subtask.source}/${subtask.task}`);
  return [reply.sources, reply.more];
}

/** @param {Status} status @returns {Row[]} */
const rowsOf = (status) => status.subtasks.map((subtask) => ({ ...subtask, status }));

/**
 * @param {Column<Row>[]} more columns after the state
 * @param {(row: Row) => boolean} mayHaveOthers whether an action can be meant for further sources of the task
 * @returns {Table<Row>}
 */
const subtaskTable = (more, mayHaveOthers) => new Table({
  title: "Subtasks",
  none: "No migration tasks. Start one with “quorate task start”.",
  pageRows: 15,
  key: (row) => `${row.task}/${row.source}`,
  text: (row) => `${row.task} ${row.source} ${row.status.bound?.worker ?? ""} ${stage(row)[1]} ${note(row)}`,
  columns: [
    { title: "Task", kind: "text", cell: (row) => row.task, order: (row) => row.task },
    { title: "State", cell: (row) => badge(...stage(row)), order: (row) => stage(row)[1] },
    ...more,
    { title: "Progress", kind: "text", cell: (row) => lines([progress(row), note(row) && h("p", { class: "quiet" }, note(row))]) },
    { title: "Lag", kind: "number", optional: true, cell: (row) => (lag(row) < 0 ? "" : `${number(lag(row))} s`), order: lag },
    { title: "Action", kind: "actions", cell: (row) => buttons(subtaskActions(row, mayHaveOthers(row))) },
  ],
});

/** @param {Extent} extent */
const readWorkers = (extent) => extent.read(async (/** @type {WorkerStatus | undefined} */ last) => {
  const reply = await call("/v1/sources/list-workers", { after: last?.worker.name, limit: PAGE_ITEMS });
  return [reply.workers, reply.more];
});

/** @returns {View} */
export function migrationView() {
  /** @type {Status[]} */
  let statuses = [];
  /** @type {Row[]} */
  let rows = [];
  /** @type {WorkerStatus[]} */
  let workers = [];
  const extent = new Extent();
  const workerExtent = new Extent();

  const tables = {
    subtasks: subtaskTable([
      { title: "Source", cell: (row) => link("migration", row.source), order: (row) => row.source },
      { title: "Worker", cell: (row) => row.status.bound?.worker },
    ], (row) => extent.more || rows.some((other) => other.task === row.task && other.source !== row.source)),
    sources: sourceTable(() => workers),
    workers: workerTable(),
  };

  return {
    async load() {
      statuses = await extent.read((/** @type {Status | undefined} */ last) => readSources({ after: last?.source.config.name, limit: PAGE_ITEMS }));
      rows = statuses.flatMap(rowsOf).sort((a, b) => a.task.localeCompare(b.task));
      workers = await readWorkers(workerExtent);
    },
    head: () => heading("Migration", search("Search task, source, worker")),
    body: () => [
      tables.subtasks.draw(rows, extent.more && badge("quiet", `from the first ${number(statuses.length)} sources`)),
      tables.sources.draw(statuses, extent.draw(statuses.length), statuses.length > 0 && rebalance()),
      tables.workers.draw(workers, workerExtent.draw(workers.length)),
    ],
  };
}

/** @param {string} name @returns {View} */
export function sourceView(name) {
  /** @type {Status} */
  let status;
  /** @type {WorkerStatus[]} */
  let workers = [];

  const relays = relayTable(() => status.source);
  const subtasks = subtaskTable([
    { title: "Mode", cell: (row) => word(row.mode).replace("unspecified", "incremental") },
    { title: "Target", kind: "text", optional: true, cell: (row) => row.target },
  ], () => false);

  return {
    async load() {
      [[status]] = await readSources({ name });
      workers = await readWorkers(new Extent());
    },
    head: () => heading(`Source ${name}`, search("Search tasks"),
      status && buttons([transfer(status, workers), enableOrDisable(status), deleteSource(status)])),
    body: () => [sourceFacts(status), subtasks.draw(rowsOf(status)), relays.draw(status.relays, buttons(relayActions(status)))],
  };
}
