// Jobs, their tasks, and why these wait or have failed.

import { usageText } from "./amounts.js";
import { BATCH_REQUESTS, Code, Failure, PAGE_ITEMS, call, readMany, stream } from "./api.js";
import { Details, TONES, controls, hasEnded, nextRun, phase, stateBadge, trouble, withChildrenBelow } from "./applied.js";
import { isService, options, program, typeOf } from "./definition.js";
import { action, badge, button, buttons, chooser, code, count, duration, facts, gauge, h, heading, link, notice, number } from "./dom.js";
import { parameter, refresh, search, setParameter, shorten, time, word } from "./dom.js";
import { learnNames, linkToExecutor } from "./executor-names.js";
import { Output } from "./output.js";
import { toEtcd } from "./ranges.js";
import { area, may, permitted, thing } from "./rights.js";
import { Extent, Table } from "./table.js";
import { Versions } from "./versions.js";
/** @import { Attempt, Progress } from "./applied.js" */
/** @import { Definition } from "./definition.js" */
/** @import { View } from "./dom.js" */
/** @import { TaskUsage } from "./amounts.js" */
/** @import { Range } from "./ranges.js" */

/**
 * @typedef {{id: string, state: string, created_wall_ms: string, ended_wall_ms: string, message: string, created_index: string,
 *   progress?: Progress}} JobRecord
 * @typedef {{awaits: string[], canaries: number[], healthy_since_ms: string}} Hold
 * @typedef {JobRecord & {definition: Definition, rollout: string, missed_run: string, hold?: Hold, health?: {health: string},
 *   usage: TaskUsage[]}} Job
 * @typedef {{number: number, state: string, epoch: string, executor: string, failures_total: number, last_end: string, last_code: number,
 *   last_message: string, last_executor: string, since_wall_ms: string, starts: number, version: number, stopping: string,
 *   attempts: Attempt[]}} Task
 * @typedef {{tasks: number[], reason: string, next_ms: string}} Waiting
 * @typedef {{job: Job, counts: Record<string, number>, tasks: Task[], more_tasks: boolean, waiting: Waiting[]}} Status
 * @typedef {Omit<Job, keyof JobRecord> & {status: Status}} Reply a Job of quorate.v2
 */

const RECORDS = "/_frame/jobs/";
/** Without a watch, the list is read again no faster than this: 10,000 jobs once a minute. */
const RELIST_MS_PER_JOB = 6;
/** A user whose jobs lie in more ranges of ids gets no watches. */
const WATCHED_RANGES = 16;
/** Jobs whose definitions are read at the same time. A browser has six connections to a master. */
const READ_AT_ONCE = 4;
const STATES = ["created", "running", "failed", "finished", "canceling", "canceled"];
const HIDDEN_AT_ONCE = 20;
const HEALTHS = ["healthy", "degraded", "down"];
/** These get a button only while a job is in them. */
const RARE_STATES = ["waiting", "scheduled", "rolling", "paused", "halted", "failing"];

/** A job's status, with all else that is known of the job in its record. @param {Reply} reply @returns {Status} */
const statusOf = ({ definition, rollout, missed_run, hold, health, usage, status }) =>
  ({ ...status, job: { ...status.job, definition, rollout, missed_run, hold, health, usage } });

/** @param {Job} job */
const healthOf = ({ health }) => health?.health.replace("HEALTH_", "").toLowerCase() ?? "";
/** @param {Job} job */
const healthBadge = (job) => Boolean(job.health) && stateBadge(healthOf(job));

/** @param {object} request a GetJobRequest */
const readJob = async (request) => statusOf(await call("/v2/jobs/get", request));

/** The part of a record that changes with a new version, a rollout or a missed run. @param {JobRecord} record */
const standing = ({ created_index, progress }) => JSON.stringify([created_index, progress]);

/** All jobs. They are listed once; after that a watch of their records says which to read again. */
class Mirror {
  /** @type {Map<string, Status>} */
  jobs = new Map();
  /** Where the listing goes on; null when it is complete. @type {string | null} */
  after = "";
  /** Jobs from before this listing that it has not come across. @type {Set<string>} */
  #unseen = new Set();
  /** @type {Set<string>} */
  #changed = new Set();
  /** The records that the user may read. Each range has a watch of its own. @type {Range[]} */
  #ranges = [];
  /** Ends the watches of these ranges. */
  #rangesChanged = new AbortController();
  /** For each range, up to which the changes are known; null = some may have been missed. @type {bigint[] | null} */
  #revisions = null;
  /** Ends the open watch. @type {AbortSignal | null} */
  #watching = null;
  #relistAt = 0;
  #turn = Promise.resolve();

  get live() {
    return this.#revisions !== null;
  }

  get pending() {
    return this.after !== null || this.#changed.size >= BATCH_REQUESTS;
  }

  /** Does one bounded step, after any earlier one. @param {string[]} ids read in any case @param {AbortSignal} signal */
  update(ids, signal) {
    const step = async () => {
      if (signal.aborted) return;
      this.#followRights();
      if (!this.live && performance.now() >= this.#relistAt) {
        await this.#watch(signal);
        this.after = "";
        this.#unseen = new Set(this.jobs.keys());
      } else if (this.live && this.#watching?.aborted !== false) {
        await this.#watch(signal);
      }
      await (this.after === null ? this.#readChanged(ids) : this.#readPage());
    };
    return (this.#turn = this.#turn.then(step, step));
  }

  /** Begins anew if the user may read other jobs than before. */
  #followRights() {
    const ranges = permitted("read", area("jobs"));
    if (JSON.stringify(ranges) === JSON.stringify(this.#ranges)) return;

    this.#rangesChanged.abort();
    this.#rangesChanged = new AbortController();
    this.#ranges = ranges;
    this.#revisions = null;
    this.#relistAt = 0;
    this.#changed.clear();
    this.jobs.clear();
  }

  async #readPage() {
    /** @type {{jobs: Reply[], more: boolean, next: string}} */
    const reply = await call("/v2/jobs/list", { after: this.after, limit: PAGE_ITEMS });
    for (const status of reply.jobs.map(statusOf)) {
      this.jobs.set(status.job.id, status);
      this.#unseen.delete(status.job.id);
    }
    this.after = reply.more ? reply.next : null;
    this.#relistAt = reply.more ? Infinity : performance.now() + this.jobs.size * RELIST_MS_PER_JOB;
    if (!reply.more) for (const id of this.#unseen) this.jobs.delete(id);
  }

  /** @param {string[]} first */
  async #readChanged(first) {
    const ids = [...new Set([...first.filter((id) => this.jobs.has(id)), ...this.#changed])].slice(0, BATCH_REQUESTS);
    const changed = new Set(ids.filter((id) => this.#changed.has(id)));
    // Before the call, so that a change during it is read again.
    for (const id of ids) this.#changed.delete(id);
    try {
      // One call tells which of them are gone, and how far the others are. A definition takes a call of its own.
      const replies = await readMany(ids.map((id) => ({ get_job: { id } })));
      const outdated = ids.filter((id, place) => !this.#refresh(id, replies[place]?.job, changed.has(id)));
      while (outdated.length > 0) await Promise.all(outdated.splice(0, READ_AT_ONCE).map((id) => this.#readWhole(id)));
    } catch (error) {
      for (const id of ids) this.#changed.add(id);
      throw error;
    }
  }

  /**
   * Takes a job's status of quorate.v1, which has no definition. Returns false if the one that is known may no longer hold.
   * @param {string} id @param {Status | undefined} status none if the job is gone @param {boolean} hasChanged its record was written
   */
  #refresh(id, status, hasChanged) {
    if (!status) {
      this.jobs.delete(id);
      return true;
    }

    // An applied job can change without a new version. A submitted one, which has no progress, never does.
    const known = this.jobs.get(id)?.job;
    if (!known || standing(known) !== standing(status.job) || (hasChanged && known.progress)) return false;
    // The health of a service follows its tasks, which change without its record.
    if (known.health && this.jobs.get(id)?.counts.online !== status.counts.online) return false;

    this.jobs.set(id, statusOf({ ...known, status }));
    return true;
  }

  /** @param {string} id */
  async #readWhole(id) {
    try {
      this.jobs.set(id, await readJob({ id }));
    } catch (error) {
      if (Failure.of(error).code !== Code.NOT_FOUND) throw error;
      this.jobs.delete(id);
    }
  }

  /** Resolves when the watch has begun or failed. @param {AbortSignal} left @returns {Promise<void>} */
  #watch(left) {
    if (this.#ranges.length > WATCHED_RANGES) return Promise.resolve();

    const end = new AbortController();
    const signal = AbortSignal.any([left, end.signal, this.#rangesChanged.signal]);
    const revisions = this.#revisions ?? [];
    const requests = this.#ranges.map((range, place) => ({
      create_request: { ...toEtcd(range), watch_id: String(place + 1), start_revision: String((revisions[place] ?? -1n) + 1n) },
    }));
    const follow = async (/** @type {() => void} */ begun) => {
      let created = 0;
      for await (const message of stream("/v3/watch", requests, signal)) {
        if (message.canceled) return;
        const place = Number(message.watch_id) - 1;
        revisions[place] ??= BigInt(message.header.revision);
        for (const { kv } of message.events ?? []) {
          this.#changed.add(atob(kv.key).slice(RECORDS.length));
          revisions[place] = BigInt(kv.mod_revision);
        }
        if (message.created && ++created === requests.length) {
          this.#revisions = revisions;
          begun();
        }
      }
    };
    this.#watching = signal;
    return new Promise((resolve) => follow(resolve).catch(Failure.of).then(() => {
      // Only a watch that the page has ended is resumed: a master that comes back may have another history.
      if (!signal.aborted) this.#revisions = null;
      end.abort();
      resolve();
    }));
  }
}

const mirror = new Mirror();

/** @param {Job} job */
const project = (job) => job.definition.project;

/** @param {Job} job */
const isScaledToZero = (job) => job.definition.tasks === 0;

/** @param {Status} status */
function progress({ job, counts }) {
  const all = Object.values(counts).reduce((sum, tasks) => sum + tasks, 0);
  if (isScaledToZero(job)) return all === 0 ? "scaled to 0" : `scaled to 0, ${number(all)} stopping`;
  if (all === 0 && job.definition.type === "JOB_TYPE_SYSTEM") return "not on any executor";
  if (all === 0) return nextRun(job) ? `next run ${nextRun(job)}` : "see its runs or steps";
  const goal = isService(job.definition) ? "online" : "finished";
  const isShort = goal === "online" && phase(job) === "running" && counts.online < all;
  return gauge(counts[goal] / all, `${number(counts[goal])} of ${number(all)} ${goal}`, isShort ? "warn" : TONES[goal]);
}

/** @param {Job} job @param {Status | undefined} parent */
function cancelOrDelete(job, parent) {
  const { id } = job;
  if (!may("write", thing("jobs", id))) return false;
  if (!hasEnded(job)) {
    return action({
      label: "Cancel",
      question: `Cancel job ${id}?`,
      effect: "The job's tasks get SIGTERM, and are killed if they do not exit in time. A canceled job cannot be resumed.",
      destroys: true,
      run: async () => `Job ${id} is ${word((await call("/v1/jobs/cancel", { id })).job.state)}.`,
    });
  }
  // A job needs its steps and workers until it has ended. A schedule does not need its past runs.
  if (parent && !hasEnded(parent.job) && !parent.job.definition.schedule) return false;
  return action({
    label: "Delete",
    question: `Delete job ${id}?`,
    effect: "The job and its tasks are deleted, and their output can no longer be read.",
    destroys: true,
    async run() {
      await call("/v1/jobs/delete", { id });
      if (location.hash.startsWith("#/jobs/")) location.replace("#/jobs");
      return `Job ${id} deleted.`;
    },
  });
}

/** @param {Status} status */
function jobLink({ job }) {
  let cell = link("jobs", job.id);
  for (let parent = job.progress?.parent; parent; parent = mirror.jobs.get(parent)?.job.progress?.parent) {
    cell = h("span", { class: "child" }, cell);
  }
  return cell;
}

/** @returns {View} */
export function jobsView() {
  /** The newest first. @type {Status[]} */
  let jobs = [];
  /** @type {Table<Status>} */
  const table = new Table({
    title: "Submitted",
    none: "No jobs. Submit one with “quorate job submit”.",
    key: ({ job }) => job.id,
    text: ({ job, job: { definition } }) =>
      [job.id, phase(job), healthOf(job), typeOf(definition), project(job), trouble(job), definition.container?.image, ...definition.argv]
        .join(" "),
    columns: [
      { title: "Job", kind: "text", cell: jobLink, order: ({ job }) => job.id },
      { title: "State", cell: ({ job }) => stateBadge(phase(job)), order: ({ job }) => phase(job) },
      { title: "Health", optional: true, cell: ({ job }) => healthBadge(job), order: ({ job }) => healthOf(job) },
      { title: "Type", cell: ({ job }) => typeOf(job.definition), order: ({ job }) => typeOf(job.definition) },
      { title: "Project", optional: true, cell: ({ job }) => project(job), order: ({ job }) => project(job) },
      { title: "Tasks", cell: progress },
      {
        title: "Command",
        kind: "text",
        cell: ({ job }) => h("div", {},
          program(job.definition) && code(shorten(program(job.definition))),
          trouble(job) && h("p", { class: "quiet" }, shorten(trouble(job)))),
      },
      { title: "Created", cell: ({ job }) => time(job.created_wall_ms), order: ({ job }) => Number(job.created_index) },
      { title: "Action", kind: "actions", cell: ({ job }) => cancelOrDelete(job, mirror.jobs.get(job.progress?.parent ?? "")) },
    ],
  });
  let turn = 0;
  /** A service that the health filter hides may come to match it, so such services are read in turns. */
  function nextHidden() {
    const hidden = parameter("health") ? jobs.filter(({ job }) => job.health && healthOf(job) !== parameter("health")) : [];
    turn = turn < hidden.length ? turn + HIDDEN_AT_ONCE : HIDDEN_AT_ONCE;
    return hidden.slice(turn - HIDDEN_AT_ONCE, turn);
  }
  const withHealth = () => (parameter("health") ? jobs.filter(({ job }) => healthOf(job) === parameter("health")) : jobs);
  const healthChooser = () => chooser("Health", "health", [["", "any health"], ...HEALTHS.map((health) => [health, health])]);
  /** @param {string} state empty for all */
  const inState = (state) => (state ? withHealth().filter(({ job }) => phase(job) === state) : withHealth());
  /** @param {string} state */
  const isOffered = (state) => parameter("state") === state || inState(state).length > 0;
  /** @param {string} state */
  const filter = (state) => button(`${state || "all"} ${number(inState(state).length)}`, () => {
    table.rewind();
    setParameter("state", state);
  }, { "aria-pressed": String(parameter("state") === state) });
  return {
    async load(signal) {
      // A job's record does not change with its tasks, so those on the page are read each time.
      const shown = table.shown.filter(({ job }) => !mirror.live || !hasEnded(job));
      await mirror.update([...new Set([...nextHidden(), ...shown].map(({ job }) => job.id))], signal);
      jobs = withChildrenBelow([...mirror.jobs.values()].sort((a, b) => Number(b.job.created_index) - Number(a.job.created_index)));
      if (parameter("project")) jobs = jobs.filter(({ job }) => project(job) === parameter("project"));
      if (mirror.pending) refresh();
    },
    head: () => heading(parameter("project") ? `Jobs in project ${parameter("project")}` : "Jobs",
      healthChooser(), search("Search id, command, reason")),
    body: () => [
      h("div", { class: "bar", role: "group", "aria-label": "State" }, ...["", ...STATES, ...RARE_STATES.filter(isOffered)].map(filter)),
      table.draw(inState(parameter("state")),
        !may("read", area("jobs")) && badge("quiet", "filtered by your permissions"),
        mirror.pending && badge("busy", "still loading…"),
        !mirror.live && badge("warn", "new jobs may appear late")),
    ],
  };
}

/** Where a task runs, or has run last. @param {Task} task */
const executorOf = (task) => (task.executor === "0" ? task.last_executor : task.executor);

/** @param {Task} task */
function showOutput(task) {
  setParameter("attempt", "");
  setParameter("task", String(task.number));
}

/** @param {Task} task */
function lastEnd(task) {
  const how = {
    ATTEMPT_END_EXITED: `exit code ${task.last_code}`,
    ATTEMPT_END_SIGNALED: `signal ${task.last_code}`,
    ATTEMPT_END_NOT_STARTED: "not started",
    ATTEMPT_END_STOPPED: "stopped",
    ATTEMPT_END_LOST: "executor lost",
  }[task.last_end];
  return [...new Set([how, task.last_message])].filter(Boolean).join(": ");
}

/** @param {Status} status */
function taskCounts({ job, counts }) {
  const parts = Object.entries(counts).flatMap(([state, amount]) => (amount ? `${number(amount)} ${state}` : []));
  return [...parts, ...(isScaledToZero(job) ? ["scaled to 0"] : [])].join(", ");
}

/** @param {string} id @returns {View} */
export function jobView(id) {
  /** @type {Status} */
  let status;
  /** @type {Status | undefined} */
  let parent;
  /** @type {(Task & {waits: string, uses: string})[]} */
  let tasks = [];
  /** @type {Output} */
  let output;
  const extent = new Extent();
  const details = new Details(id);
  const versions = new Versions();
  const table = new Table({
    title: "Tasks",
    none: "No tasks.",
    pageRows: 10,
    key: (/** @type {typeof tasks[0]} */ task) => String(task.number),
    text: (task) => `${task.number} ${word(task.state)} ${task.waits} ${lastEnd(task)}`,
    columns: [
      { title: "Task", cell: (task) => String(task.number), order: (task) => task.number },
      { title: "State", cell: (task) => stateBadge(word(task.state)), order: (task) => task.state },
      { title: "Version", kind: "number", optional: true, cell: (task) => task.version > 0 && String(task.version) },
      { title: "Since", cell: (task) => time(task.since_wall_ms) },
      { title: "Usage", optional: true, cell: (task) => task.uses },
      { title: "Executor", cell: (task) => executorOf(task) !== "0" && linkToExecutor(executorOf(task)) },
      { title: "Ports", optional: true, cell: (task) => details.addresses(task) },
      { title: "Starts", kind: "number", cell: (task) => number(task.starts) },
      { title: "Failures", kind: "number", cell: (task) => number(task.failures_total), order: (task) => task.failures_total },
      { title: "Reason", kind: "text", optional: true, cell: (task) => task.waits || task.stopping },
      { title: "Last exit", kind: "text", optional: true, cell: lastEnd },
      {
        title: "Output",
        kind: "actions",
        cell: (task) => button("Output", () => showOutput(task), {
          "aria-pressed": String(task.number === output.task),
        }),
      },
    ],
  });

  /** @param {number} from_task @param {number} limit @returns {Promise<Status>} */
  const readPage = (from_task, limit) => readJob({ id, tasks: true, from_task, limit });

  /** @param {number} from_task @param {number} limit */
  async function readTasks(from_task, limit) {
    status = await readPage(from_task, limit);
    const reasons = new Map(status.waiting.flatMap(({ tasks, reason, next_ms }) =>
      tasks.map((task) => [task, next_ms === "0" ? reason : `${reason}; retrying in ${duration(Math.max(1000, Number(next_ms)))}`])));
    const uses = new Map(status.job.usage.map((usage) => [usage.attempt.number, usageText(usage)]));
    return status.tasks.map((task) => ({ ...task, waits: reasons.get(task.number) ?? "", uses: uses.get(task.number) ?? "" }));
  }

  return {
    async load() {
      tasks = await extent.read(async (/** @type {typeof tasks[0] | undefined} */ last) =>
        [await readTasks(last ? last.number + 1 : 0, PAGE_ITEMS), status.more_tasks]);
      await details.load(status.job);
      await versions.load(status.job, details.versions);
      table.select(tasks);
      await learnNames(table.shown.map(executorOf));

      const above = status.job.progress?.parent;
      if (above && may("read", thing("jobs", above))) parent = await readJob({ id: above });

      // The tasks of a system job have the numbers of their executors, and come and go with these.
      const shown = tasks.find((task) => task.number === output?.task);
      const usual = (shown ?? tasks.find((task) => task.state === "TASK_STATE_FAILED") ?? tasks.at(0))?.number ?? 0;
      const chosen = /^\d{1,9}$/.test(parameter("task")) ? Number(parameter("task")) : usual;
      if (output?.task !== chosen || output.epoch !== parameter("attempt")) output = new Output(id, chosen, parameter("attempt"));
      const isChosen = (/** @type {Task} */ task) => task.number === chosen;
      // Not awaited: an executor that does not answer must not hold up the rest.
      void output.update(tasks.find(isChosen) ?? (await readPage(chosen, 1)).tasks.find(isChosen));
    },
    head: () => heading(`Job ${id}`, search("Search tasks and events"),
      status && buttons([...controls(status.job, details.versions, parent?.job), cancelOrDelete(status.job, parent)])),
    body() {
      const { job } = status;
      return [
        trouble(job) && notice("bad", job.message ? "Failure reason:" : "Problem:", trouble(job)),
        ...status.waiting.filter((waiting) => waiting.tasks.length === 0).map(({ reason }) => notice("warn", "Waiting:", reason)),
        facts({
          State: stateBadge(phase(job)),
          Health: healthBadge(job),
          Type: `${typeOf(job.definition)}, ${count(job.definition.slots_per_task || 1, "slot")} per task`,
          Tasks: taskCounts(status),
          ...details.facts(status, tasks),
          ...options(job.definition),
          Created: time(job.created_wall_ms),
          Ended: time(job.ended_wall_ms),
        }),
        details.children(),
        tasks.length > 0 && table.draw(tasks, extent.draw(tasks.length)),
        tasks.length > 0 && output.draw(),
        details.events(tasks),
        versions.draw(),
      ];
    },
  };
}
