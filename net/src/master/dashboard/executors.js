// The executors, and what they run.

import { amountsText, usageText } from "./amounts.js";
import { PAGE_ITEMS, call, readMany } from "./api.js";
import { action, badge, facts, gauge, h, heading, link, number, search, shorten, time } from "./dom.js";
import { area, linkToJob, may, thing } from "./rights.js";
import { Extent, Table } from "./table.js";
/** @import { TaskUsage, Usage } from "./amounts.js" */
/** @import { Tone, View } from "./dom.js" */

/**
 * @typedef {{id: string, name: string, address: string, slots: number, registered_wall_ms: string, removing: boolean, drain: string,
 *   labels: {name: string, value: string}[], aside_until_ms: string, unable_message: string}} Executor
 * @typedef {{job: string, number: number, epoch: string}} Attempt
 * @typedef {{executor: Executor, slots_used: number, attempts: Attempt[]}} Status
 * @typedef {{executor: string, name: string, address: string, drain: string}} Away
 * @typedef {{executor: string, name: string, address: string, lost_wall_ms: string}} Lost
 */

const OPEN = "EXECUTOR_DRAIN_UNSPECIFIED";
const MOVING = "EXECUTOR_DRAIN_MOVING";
const LEAVING = "EXECUTOR_DRAIN_LEAVING";
const JOBS_NAMED = 4;

/** @param {Status} status @returns {[Tone, string]} */
function state({ executor, slots_used }) {
  if (executor.removing || executor.drain === LEAVING) return ["warn", "leaving"];
  if (executor.drain === MOVING) return ["warn", slots_used ? "draining" : "drained"];
  if (executor.drain !== OPEN) return ["warn", "closed"];
  return executor.aside_until_ms === "0" ? ["good", "ready"] : ["bad", "set aside"];
}

/** @param {Status} status */
const slots = ({ executor, slots_used }) => gauge(slots_used / executor.slots, `${slots_used} of ${executor.slots}`);

/** Those that its operator gave it. @param {Executor} executor */
const labels = (executor) =>
  executor.labels.filter(({ name }) => !name.startsWith("quorate/")).map(({ name, value }) => `${name}=${value}`).join(", ");

/** The labels with a prefix, named by what follows it. @param {Executor} executor @param {string} prefix */
const labelsUnder = (executor, prefix) =>
  executor.labels.filter(({ name }) => name.startsWith(prefix)).map(({ name, value }) => ({ name: name.slice(prefix.length), value }));

/** What an executor says of itself in Quorate's own labels. @param {Executor} executor */
function offer(executor) {
  const label = (/** @type {string} */ name) => executor.labels.find((pair) => pair.name === `quorate/${name}`)?.value;
  return {
    Resources: amountsText(labelsUnder(executor, "quorate/has/").map(({ name, value }) => ({ name, amount: value }))),
    "Not enforced": label("unenforced"),
    Containers: label("containers"),
    "Allowed projects": labelsUnder(executor, "quorate/project=").map(({ name }) => name).join(", "),
    Isolated: label("task-users") ? `yes: tasks run as the users ${label("task-users")}` : "no: tasks run as the executor's user",
  };
}

/** @param {Attempt} attempt */
const taskLink = ({ job, number }) =>
  (may("read", thing("jobs", job)) ? h("a", { href: `#/jobs/${encodeURIComponent(job)}?task=${number}` }, job) : job);

/** @param {{id: string, name: string, drain: string}} executor */
function drainOrUndrain({ id, name, drain }) {
  const open = drain === OPEN;
  const label = open ? "Drain" : "Undrain";
  return may("write", area("executors")) && action({
    label,
    question: `${label} executor ${id} (${name})?`,
    effect: open
      ? "The executor accepts no new tasks. Services move to free slots, and batch tasks may finish. After an hour, remaining tasks are stopped."
      : "The executor accepts tasks again.",
    async run() {
      await call("/v1/fleet/drain", { executor: id, drain: open ? MOVING : OPEN });
      return `Executor ${id} accepts ${open ? "no new tasks" : "tasks again"}.`;
    },
  });
}

/** @param {Attempt[]} attempts */
function jobLinks(attempts = []) {
  const jobs = [...new Set(attempts.map(({ job }) => job))];
  const named = jobs.slice(0, JOBS_NAMED).map((job, place) => h("span", { key: job }, place > 0 && ", ", linkToJob(job)));
  return jobs.length > 0 && h("span", {}, ...named, jobs.length > JOBS_NAMED && ` and ${jobs.length - JOBS_NAMED} more`);
}

/** @param {Lost} lost */
const remove = ({ executor, name }) => may("write", area("executors")) && action({
  label: "Remove",
  question: `Remove executor ${executor} (${name})?`,
  effect: "The executor is no longer reported as lost. It cannot register again until you undrain it.",
  async run() {
    await call("/v1/fleet/remove", { executor });
    return `Executor ${executor} removed.`;
  },
});

/** @returns {Table<Lost>} */
const tableOfLost = () => new Table({
  title: "Lost",
  none: "No lost executors.",
  key: (row) => row.executor,
  text: (row) => `${row.executor} ${row.name} ${row.address} lost`,
  columns: [
    { title: "Name", kind: "text", cell: (row) => row.name },
    { title: "Last id", cell: (row) => row.executor },
    { title: "Since", cell: (row) => time(row.lost_wall_ms) || "the restore" },
    { title: "Address", cell: (row) => row.address },
    { title: "Action", kind: "actions", cell: remove },
  ],
});

/** @returns {View} */
export function executorsView() {
  /** @type {Status[]} */
  let executors = [];
  /** @type {Away[]} */
  let away = [];
  /** @type {Lost[]} */
  let lost = [];
  const lostTable = tableOfLost();
  /** Of the busy executors on the page. @type {Map<string, Attempt[]>} */
  let attempts = new Map();
  const extent = new Extent();
  /** @type {Table<Status>} */
  const table = new Table({
    title: "Registered",
    none: "No executor is registered. Start one with “quorate agent”.",
    key: ({ executor }) => executor.id,
    text: (row) => [row.executor.id, row.executor.name, row.executor.address, labels(row.executor), state(row)[1]].join(" "),
    columns: [
      {
        title: "Name",
        kind: "text",
        cell: ({ executor }) => link("executors", executor.id, executor.name),
        order: ({ executor }) => executor.name,
      },
      { title: "Id", cell: ({ executor }) => executor.id, order: ({ executor }) => Number(executor.id) },
      { title: "State", cell: (row) => badge(...state(row)), order: (row) => state(row)[1] },
      { title: "Slots", cell: slots, order: (row) => row.slots_used / row.executor.slots },
      { title: "Jobs", kind: "text", cell: ({ executor }) => jobLinks(attempts.get(executor.id)) },
      { title: "Labels", kind: "text", cell: ({ executor }) => shorten(labels(executor)) },
      { title: "Address", cell: ({ executor }) => executor.address },
      { title: "Action", kind: "actions", cell: ({ executor }) => drainOrUndrain(executor) },
    ],
  });
  /** @type {Table<Away>} */
  const awayTable = new Table({
    title: "Drained and offline",
    none: "No drained executors are offline.",
    key: (row) => row.executor,
    text: (row) => `${row.executor} ${row.name} ${row.address}`,
    columns: [
      { title: "Name", kind: "text", cell: (row) => row.name },
      { title: "Last id", cell: (row) => row.executor },
      { title: "On reconnect", cell: (row) => badge("warn", row.drain === LEAVING ? "rejected" : "drained") },
      { title: "Address", cell: (row) => row.address },
      { title: "Action", kind: "actions", cell: (row) => drainOrUndrain({ ...row, id: row.executor }) },
    ],
  });
  return {
    async load() {
      executors = await extent.read(async (/** @type {Status | undefined} */ last) => {
        const reply = await call("/v2/fleet/list", { after: last?.executor.id, limit: PAGE_ITEMS });
        away = reply.page.drained;
        lost = reply.lost;
        return [reply.page.executors, reply.page.more];
      });
      table.select(executors);
      const busy = table.shown.filter((row) => row.slots_used > 0).map((row) => row.executor.id);
      const replies = await readMany(busy.map((executor) => ({ get_executor: { executor } })));
      attempts = new Map(busy.map((id, place) => [id, replies[place]?.get_executor.attempts]));
    },
    head: () => heading("Executors", search("Search name, label, state")),
    body: () => [
      lost.length > 0 && lostTable.draw(lost),
      table.draw(executors, extent.draw(executors.length)),
      away.length > 0 && awayTable.draw(away),
    ],
  };
}

/** @param {string} id @returns {View} */
export function executorView(id) {
  /** @type {Status} */
  let status;
  /** @type {{used?: Usage, asked?: Usage, tasks: TaskUsage[]} | undefined} */
  let measured;
  /** @param {Attempt} task */
  const usage = (task) => measured?.tasks.find(({ attempt }) => attempt.job === task.job && attempt.number === task.number);
  /** @type {Table<Attempt>} */
  const table = new Table({
    title: "Tasks",
    none: "No running tasks.",
    key: (attempt) => `${attempt.job}/${attempt.number}`,
    text: (attempt) => `${attempt.job} ${attempt.number}`,
    columns: [
      { title: "Job", cell: taskLink },
      { title: "Task", kind: "number", cell: (attempt) => String(attempt.number) },
      { title: "Epoch", kind: "number", cell: (attempt) => number(attempt.epoch) },
      { title: "Usage", cell: (attempt) => usageText(usage(attempt)) },
    ],
  });
  return {
    async load() {
      ({ status, measured } = await call("/v2/fleet/get", { executor: id }));
    },
    head: () => heading(`Executor ${id}`, search("Search tasks"), status && drainOrUndrain(status.executor)),
    body: () => [
      facts({
        Name: status.executor.name,
        State: badge(...state(status)),
        "Task start error": status.executor.unable_message,
        Slots: slots(status),
        ...offer(status.executor),
        Requested: usageText({ used: measured?.asked }),
        "Machine usage": usageText({ used: measured?.used }),
        Address: status.executor.address,
        Labels: labels(status.executor),
        Registered: time(status.executor.registered_wall_ms),
      }),
      table.draw(status.attempts),
    ],
  };
}
