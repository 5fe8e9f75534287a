// What an applied job has beyond its tasks: its true state, versions, events, children and ports, and the actions on these.

import { Failure, PAGE_ITEMS, call } from "./api.js";
import { isService } from "./definition.js";
import { action, badge, gauge, lines, notice, number, time, word } from "./dom.js";
import { keyOf, single, under } from "./ranges.js";
import { area, linkToJob, may, thing } from "./rights.js";
import { Table } from "./table.js";
/** @import { Child, Tone } from "./dom.js" */
/** @import { Job, Status, Task } from "./jobs.js" */

/**
 * @typedef {{fallback: number, proven: number, failure: string}} Rollout
 * @typedef {{version: number, previous: number, paused: boolean, awaits: string[], parent: string, rollout?: Rollout,
 *   cursor?: {next_wall_ms: string}}} Progress
 * @typedef {{epoch: string, executor: string, version: number, placed_because: string, placed_wall_ms: string, online_wall_ms: string,
 *   ended_wall_ms: string, end: string}} Attempt
 * @typedef {{key: string, wall_ms: string, rank: number, task: string, text: string}} EventRow
 * @typedef {{wall_ms: string, index: string, text: string}} JobEvent
 * @typedef {{name: string, state: string, message: string}} ChildJob
 * @typedef {{events: JobEvent[], versions: number[], children: ChildJob[], more: boolean}} Description
 * @typedef {{number: number, host: string, ports: {name: string, number: number}[], serving: boolean}} Endpoint
 */

/** The next run of a schedule that has none. */
const NEVER = String(2n ** 64n - 1n);
/** Orders the events of one log entry, which have the same time, as cause and effect. */
const RANK = { reported: 0, job: 1, placed: 2 };

/** Of the states of jobs and tasks. @type {Record<string, Tone | undefined>} */
export const TONES = {
  created: "warn", pending: "warn", canceling: "warn", waiting: "warn", paused: "warn",
  running: "busy", online: "busy", rolling: "busy", scheduled: "good", finished: "good",
  failed: "bad", failing: "bad", halted: "bad",
  healthy: "good", degraded: "warn", down: "bad",
};

/** @param {string} state */
export const stateBadge = (state) => badge(TONES[state] ?? "quiet", state);

/** The change of versions, or the restart, that is under way. A first version's trial is none. @param {Job} job */
const change = ({ progress, rollout }) => (rollout === "ROLLOUT_KIND_TRIAL" ? undefined : progress?.rollout);

/** @param {{state: string}} jobOrTask */
export const hasEnded = ({ state }) => ["finished", "failed", "canceled"].includes(word(state));

/** @param {Job} job */
const isActive = (job) => ["created", "running"].includes(word(job.state));

/** A job's state as `quorate job list` shows it. @param {Job} job */
export function phase(job) {
  const { progress } = job;
  if (!progress || !isActive(job)) return word(job.state);
  if (progress.paused) return "paused";
  if (progress.cursor) return job.missed_run ? "failing" : "scheduled";

  const rollout = change(job);
  if (rollout) return rollout.failure ? "halted" : "rolling";
  return progress.awaits.length > 0 ? "waiting" : word(job.state);
}

/** Why a job has failed, or what is wrong with one that goes on. @param {Job} job */
export function trouble(job) {
  const { progress } = job;
  if (job.message || !progress || !isActive(job)) return job.message;
  if (progress.cursor) return job.missed_run;
  return progress.rollout?.failure ? `version ${progress.version} has failed: ${progress.rollout.failure}` : "";
}

/** When a schedule runs next. @param {Job} job */
export function nextRun(job) {
  const next = isActive(job) && !job.progress?.paused ? job.progress?.cursor?.next_wall_ms : undefined;
  return next === NEVER ? "never" : time(next ?? 0);
}

/** The same jobs, each followed by its runs, steps and workers. @param {Status[]} jobs */
export function withChildrenBelow(jobs) {
  const ids = new Set(jobs.map(({ job }) => job.id));
  /** @type {Map<string, Status[]>} */
  const families = new Map();
  for (const status of jobs) {
    const parent = status.job.progress?.parent ?? "";
    const above = ids.has(parent) ? parent : "";
    if (!families.get(above)?.push(status)) families.set(above, [status]);
  }

  /** @param {string} parent @returns {Status[]} */
  const below = (parent) => (families.get(parent) ?? []).flatMap((status) => [status, ...below(status.job.id)]);
  return below("");
}

/** Whether the user has the rights to all that a job names. A rollback needs them, and so does a batch job that runs again. @param {Job} job */
function mayApply(job) {
  const { project, after, secrets, publish } = job.definition;

  const reads = [
    ...(project ? [thing("projects", project)] : []),
    ...after.map((other) => thing("jobs", other)),
    ...secrets.filter(({ key }) => key).map(({ key }) => single(keyOf(key))),
  ];
  const writes = [
    ...(isService(job.definition) ? [] : [area("jobs", `${job.id}.`)]),
    ...publish.map(({ key }) => under(keyOf(key.split("{task}")[0]))),
  ];
  return reads.every((range) => may("read", range)) && writes.every((range) => may("write", range));
}

/** @param {Job} job @param {Progress} progress @param {number[]} versions those that the job keeps */
function rollBack(job, progress, versions) {
  const { id } = job;
  const usual = change(job)?.fallback || progress.previous;
  const others = versions.filter((version) => version !== progress.version).sort((a, b) => Number(b === usual) - Number(a === usual) || b - a);

  return others.length > 0 && action({
    label: "Roll back",
    question: `Roll back job ${id}?`,
    effect: `The job is at version ${progress.version}. Its events show which versions have failed.`,
    choice: { label: "To version", options: others.map(String) },
    async run(chosen) {
      const { version } = await call("/v1/job-control/control", { id, action: "JOB_ACTION_ROLL_BACK", version: Number(chosen) });
      return `Job ${id} is rolling back to version ${version}.`;
    },
  });
}

/** A submitted job has no progress until a user first changes it. @type {Progress} */
const NO_PROGRESS = { version: 0, previous: 0, paused: false, awaits: [], parent: "" };

/** Whether a job's canaries can be promoted. @param {Job} job */
const hasHealthyCanaries = ({ hold }) => hold !== undefined && hold.healthy_since_ms !== "0";

/** The canaries of a rolling update, and what they wait for. @param {Job} job */
function canaries(job) {
  const tasks = job.hold?.canaries ?? [];
  const promotion = Number(job.definition.update?.promote_after_ms) > 0 ? "promoted automatically" : "waiting for promotion";
  const state = hasHealthyCanaries(job) ? `healthy, ${promotion}` : "not healthy yet";
  return tasks.length > 0 && `${tasks.length === 1 ? "task" : "tasks"} ${tasks.join(", ")}: ${state}`;
}

/** The actions that a job allows in its state. @param {Job} job @param {number[]} versions those that it keeps @param {Job} [parent] */
export function controls(job, versions, parent) {
  const { id, definition } = job;
  const progress = job.progress ?? NO_PROGRESS;
  if (!may("write", thing("jobs", id))) return [];

  /** @param {string} label @param {string} effect @param {string} done */
  const act = (label, effect, done) => action({
    label,
    question: `${label} job ${id}?`,
    effect,
    run: async () => `Job ${(await call(`/v2/job-actions/${label.toLowerCase()}`, { id })).id} ${done}.`,
  });

  /** @param {string} label @param {string} name of the JobAction @param {string} effect @param {string} done */
  const control = (label, name, effect, done) => action({
    label,
    question: `${label} job ${id}?`,
    effect,
    run: async () => `Job ${(await call("/v1/job-control/control", { id, action: `JOB_ACTION_${name}` })).id} ${done}.`,
  });

  const state = phase(job);
  const isBatch = !isService(job.definition);
  const isHeld = ["paused", "halted"].includes(state);
  const mayRun = progress.cursor ? isActive(job) : isBatch && !progress.parent && !isActive(job) && state !== "canceling" && mayApply(job);
  const isWhole = !progress.parent || Boolean(parent?.definition.schedule);
  const mayRetry = isBatch && isWhole && !definition.schedule && !definition.engine && ["failed", "canceled"].includes(state);
  const whilePaused = progress.cursor
    ? "No new runs start until you resume the job. Runs in progress continue."
    : "All tasks are stopped until you resume the job.";

  return [
    mayRetry && act("Retry", "The failed and canceled tasks and steps run again. Finished work is kept.", "is retried"),
    state === "rolling" && hasHealthyCanaries(job) && act("Promote", "The new version replaces the remaining tasks.", "is promoted"),
    mayRun && control("Run", "RUN", "A new run starts now, as a separate job.", "created"),
    isActive(job) && !isBatch && !isHeld && control("Restart", "RESTART", "The job's tasks are replaced in a rolling restart.", "is restarting"),
    isActive(job) && mayApply(job) && rollBack(job, progress, versions),
    isActive(job) && !progress.paused && control("Pause", "PAUSE", whilePaused, "paused"),
    isHeld && control("Resume", "RESUME", "The job continues from where it stopped.", "resumed"),
  ];
}

/** What has happened to the last attempts of a task, as in `quorate job events`. @param {Task} task @returns {EventRow[]} */
function eventsOf(task) {
  return task.attempts.flatMap((attempt) => {
    const version = attempt.version ? `version ${attempt.version} ` : "";
    const because = attempt.placed_because || "it was the least loaded";
    const steps = [
      { wall_ms: attempt.placed_wall_ms, rank: RANK.placed, text: `${version}placed on executor ${attempt.executor}: ${because}` },
      { wall_ms: attempt.online_wall_ms, rank: RANK.reported, text: "online" },
      { wall_ms: attempt.ended_wall_ms, rank: RANK.reported, text: attempt.end },
    ];

    const rows = steps.map((step, place) => ({ ...step, task: String(task.number), key: `${task.number} ${attempt.epoch} ${place}` }));
    return rows.filter((row) => row.wall_ms !== "0");
  });
}

/** How far a change or a restart is. @param {Status} status @param {Progress} progress @param {Task[]} tasks those that are read */
function rolloutGauge({ job, counts }, progress, tasks) {
  const rollout = change(job);
  if (!rollout || !isActive(job)) return false;

  const all = Object.values(counts).reduce((sum, some) => sum + some, 0);
  if (all === 0) return false;

  const tone = rollout.failure ? "bad" : "busy";
  const current = tasks.filter((task) => task.version === progress.version);

  // Versions tell nothing of a restart, or of tasks that are not read.
  if (tasks.length < all || (job.rollout === "ROLLOUT_KIND_REPLACEMENT" && current.length === all)) {
    return gauge(rollout.proven / all, `${number(rollout.proven)} of ${number(all)} replaced and healthy`, tone);
  }

  const online = current.filter((task) => word(task.state) === "online").length;
  return gauge(online / all, `${number(online)} of ${number(all)} online in version ${progress.version}`, tone);
}

/** The panels of one applied job. */
export class Details {
  /** @type {Description} */
  #description = { events: [], versions: [], children: [], more: false };
  /** @type {Map<number, Endpoint>} */
  #endpoints = new Map();
  /** @type {Table<ChildJob>} */
  #children;
  /** @type {Table<EventRow>} */
  #events = new Table({
    title: "Events",
    none: "No events.",
    pageRows: 10,
    key: (event) => event.key,
    text: (event) => event.text,
    columns: [
      { title: "Time", cell: (event) => time(event.wall_ms) },
      { title: "Task", optional: true, cell: (event) => event.task },
      { title: "Event", kind: "text", cell: (event) => event.text },
    ],
  });

  /** @param {string} id */
  constructor(id) {
    this.id = id;
    this.#children = new Table({
      title: "Runs, steps and workers",
      none: "No runs, steps or workers.",
      pageRows: 10,
      key: (child) => child.name,
      text: (child) => `${child.name} ${word(child.state)} ${child.message}`,
      columns: [
        { title: "Name", kind: "text", cell: (child) => linkToJob(`${id}.${child.name}`, child.name), order: (child) => child.name },
        { title: "State", cell: (child) => stateBadge(word(child.state)), order: (child) => child.state },
        { title: "Failure reason", kind: "text", optional: true, cell: (child) => child.message },
      ],
    });
  }

  /** @param {Job} job */
  async load(job) {
    if (!job.progress) return;
    this.#description = await call("/v1/job-control/describe", { id: this.id });

    const { ports, first_port } = job.definition;
    if (!first_port && ports.length === 0) return this.#endpoints.clear();
    try {
      /** @type {{endpoints: Endpoint[]}} */
      const { endpoints } = await call("/v1/job-operations/list-endpoints", { job: this.id, limit: PAGE_ITEMS });
      this.#endpoints = new Map(endpoints.map((endpoint) => [endpoint.number, endpoint]));
    } catch (error) {
      // Below feature level 9, a cluster does not know the ports that follow from `first_port`.
      if (!first_port || Failure.of(error).uncertain) throw error;
    }
  }

  get versions() {
    return this.#description.versions;
  }

  /** Where a task listens. @param {Task} task */
  addresses({ number }) {
    const endpoint = this.#endpoints.get(number);
    return endpoint && lines(endpoint.ports.map((port) => `${port.name} ${endpoint.host}:${port.number}`));
  }

  /** @param {Status} status @param {Task[]} tasks @returns {Record<string, Child>} */
  facts(status, tasks) {
    const { job } = status;
    const { progress } = job;
    if (!progress) return {};

    const { versions } = this.#description;
    return {
      Version: `${progress.version}${versions.length > 0 ? `; other retained versions: ${versions.join(", ")}` : ""}`,
      Rollout: rolloutGauge(status, progress, tasks),
      "Parent job": progress.parent && linkToJob(progress.parent),
      Canaries: canaries(job),
      "Waiting for": (job.hold ?? progress).awaits.join(", "),
      "Next run": nextRun(job),
    };
  }

  children() {
    const { children, more } = this.#description;
    return children.length > 0 && this.#children.draw(children, more && notice("quiet", "See the Jobs view for the full list."));
  }

  /** @param {Task[]} tasks */
  events(tasks) {
    const own = this.#description.events.map((event, place) => ({ ...event, key: `${event.index} ${place}`, rank: RANK.job, task: "" }));
    const events = [...own, ...tasks.flatMap(eventsOf)].sort((a, b) => Number(a.wall_ms) - Number(b.wall_ms) || a.rank - b.rank);
    return events.length > 0 && this.#events.draw(events.reverse());
  }
}
