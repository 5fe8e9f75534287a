// The subtasks of data migrations, and how far they are.

import { PAGE_ITEMS, call } from "./api.js";
import { badge, duration, gauge, heading, number, search, word } from "./dom.js";
import { Extent, Table } from "./table.js";
/** @import { Child, View } from "./dom.js" */

/**
 * @typedef {{stage: string, error: string, position: string}} Observed
 * @typedef {{source: string, task: string, observed?: Observed}} Subtask
 * @typedef {{source: {config: {name: string}}, bound?: {worker: string}, waiting: string, subtasks: Subtask[]}} Status
 * @typedef {Subtask & {status: Status}} Row
 */

// The parts of a position, as core/migration/src/progress.rs writes them.
const LOAD = /loaded (\d+) of (\d+) rows/;
const LEFT = /(\d+) s left/;
const LAG = /lag (\d+) s/;

/** @param {Row} row */
const position = (row) => row.observed?.position ?? "";

/** In seconds; -1 if the subtask has none. @param {Row} row */
const lag = (row) => Number(LAG.exec(position(row))?.[1] ?? -1);

/** @param {Row} row @returns {Child} */
function stage({ observed }) {
  const name = word(observed?.stage ?? "STAGE_NEW");
  if (observed?.error) return badge("bad", name);
  return badge(name === "running" || name === "finished" ? "good" : "warn", name);
}

/** @param {Row} row @returns {Child} */
function progress(row) {
  const load = LOAD.exec(position(row));
  if (!load) return position(row).replace(/, lag .*/, "");

  const [, rows, total] = load;
  const seconds = Number(LEFT.exec(position(row))?.[1] ?? 0);
  const left = seconds ? `, ${duration(seconds * 1000)} left` : "";
  return gauge(Number(rows) / Math.max(1, Number(total)), `${number(rows)} of ${number(total)} rows${left}`);
}

/** @returns {View} */
export function migrationView() {
  /** @type {Status[]} */
  let statuses = [];
  const extent = new Extent();

  /** @type {Table<Row>} */
  const table = new Table({
    title: "Subtasks",
    none: "No migration tasks. Start one with “quorate task start”.",
    key: (row) => `${row.task}/${row.source}`,
    text: (row) => `${row.task} ${row.source} ${row.status.bound?.worker ?? ""} ${word(row.observed?.stage ?? "")}`,
    columns: [
      { title: "Task", kind: "text", cell: (row) => row.task, order: (row) => row.task },
      { title: "Source", kind: "text", cell: (row) => row.source, order: (row) => row.source },
      { title: "Worker", kind: "text", cell: (row) => row.status.bound?.worker ?? "" },
      { title: "Stage", cell: stage },
      { title: "Progress", cell: progress },
      { title: "Lag", kind: "number", cell: (row) => (lag(row) < 0 ? "" : `${number(lag(row))} s`), order: lag },
      { title: "Note", kind: "text", cell: (row) => row.observed?.error || row.status.waiting },
    ],
  });

  return {
    async load() {
      statuses = await extent.read(async (/** @type {Status | undefined} */ last) => {
        const reply = await call("/v1/sources/list", { after: last?.source.config.name, limit: PAGE_ITEMS });
        return [reply.sources, reply.more];
      });
    },
    head: () => heading("Migration", search("Search task, source, worker")),
    body() {
      const rows = statuses.flatMap((status) => status.subtasks.map((subtask) => ({ ...subtask, status })));
      return [table.draw(rows, extent.draw(statuses.length))];
    },
  };
}
