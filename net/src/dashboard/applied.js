// What an applied job has beyond its tasks: its true state, versions, events, children and ports, and the actions on these.

import { Failure, PAGE_ITEMS, bytesOf, call } from "./api.js";
import { action, badge, code, gauge, link, notice, time, word } from "./dom.js";
import { Table } from "./table.js";
/** @import { Child, Tone } from "./dom.js" */
/** @import { Job, Status, Task } from "./jobs.js" */

/**
 * @typedef {{fallback: number, failure: string}} Rollout
 * @typedef {{version: number, previous: number, paused: boolean, awaits: string[], parent: string, detail: string, rollout?: Rollout,
 *   cursor?: {next_wall_ms: string}}} Progress
 * @typedef {{schedule?: {cron: string, time_zone: string}, placement?: {project: string}, first_port: number,
 *   files: {path: string}[]}} Options
 * @typedef {{wall_ms: string, index: string, text: string}} JobEvent
 * @typedef {{name: string, state: string, message: string}} ChildJob
 * @typedef {{events: JobEvent[], versions: number[], children: ChildJob[], more: boolean}} Description
 * @typedef {{number: number, host: string, ports: {name: string, number: number}[], serving: boolean}} Endpoint
 */

/** Of the states of jobs and tasks. @type {Record<string, Tone | undefined>} */
export const TONES = {
  created: "warn", pending: "warn", canceling: "warn", waiting: "warn", paused: "warn",
  running: "busy", online: "busy", rolling: "busy", scheduled: "good", finished: "good",
  failed: "bad", failing: "bad", halted: "bad",
};

/** @param {string} state */
export const stateBadge = (state) => badge(TONES[state] ?? "quiet", state);

/** The change of versions, or the restart, that is under way. A first version's trial is none. @param {Progress} progress */
const change = ({ rollout, version }) => (rollout?.fallback === version ? undefined : rollout);

/** @param {Job} job */
const isActive = (job) => ["created", "running"].includes(word(job.state));

/** A job's state as `quorate job list` shows it. @param {Job} job */
export function phase(job) {
  const { progress } = job;
  if (!progress || !isActive(job)) return word(job.state);
  if (progress.paused) return "paused";
  if (progress.cursor) return progress.detail ? "failing" : "scheduled";

  const rollout = change(progress);
  if (rollout) return rollout.failure ? "halted" : "rolling";
  return progress.awaits.length > 0 ? "waiting" : word(job.state);
}

/** Why a job has failed, or what is wrong with one that goes on. @param {Job} job */
export function trouble(job) {
  const { progress } = job;
  if (job.message || !progress || !isActive(job)) return job.message;
  if (progress.cursor) return new TextDecoder().decode(bytesOf(progress.detail));
  return progress.rollout?.failure ? `version ${progress.version} has failed: ${progress.rollout.failure}` : "";
}

/** When a schedule runs next. @param {Job} job */
export const nextRun = (job) => (isActive(job) && !job.progress?.paused ? time(job.progress?.cursor?.next_wall_ms ?? 0) : "");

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

/** The actions that an applied job allows in its state. @param {Job} job */
export function controls(job) {
  const { id, progress } = job;
  if (!progress) return [];

  /** @param {string} label @param {string} name of the JobAction @param {string} effect @param {string} done */
  const control = (label, name, effect, done) => action({
    label,
    question: `${label} job ${id}?`,
    effect,
    run: async () => `Job ${(await call("/v1/job-control/control", { id, action: `JOB_ACTION_${name}` })).id} ${done}.`,
  });

  const state = phase(job);
  const isService = word(job.specification.type) === "service";
  const isHeld = ["paused", "halted"].includes(state);
  const mayRun = progress.cursor ? isActive(job) : !isService && !progress.parent && !isActive(job) && state !== "canceling";
  const earlier = change(progress)?.fallback || progress.previous;

  return [
    mayRun && control("Run", "RUN", "A run begins now, as a job of its own.", "is created"),
    isActive(job) && isService && !isHeld && control("Restart", "RESTART", "Its tasks are replaced, a few at a time.", "is restarting"),
    isActive(job) && earlier > 0 && earlier !== progress.version
      && control("Roll back", "ROLL_BACK", `It returns to version ${earlier}.`, `returns to version ${earlier}`),
    isActive(job) && !progress.paused && control("Pause", "PAUSE", "Its tasks are stopped, and nothing starts until it is resumed.", "is paused"),
    isHeld && control("Resume", "RESUME", "It goes on where it was.", "goes on"),
  ];
}

/** The panels of one applied job. */
export class Details {
  /** @type {Description} */
  #description = { events: [], versions: [], children: [], more: false };
  /** @type {Map<number, Endpoint>} */
  #endpoints = new Map();
  /** @type {Table<ChildJob>} */
  #children;
  /** @type {Table<JobEvent & {key: string}>} */
  #events = new Table({
    title: "Events",
    none: "Nothing has happened.",
    pageRows: 10,
    key: (event) => event.key,
    text: (event) => event.text,
    columns: [
      { title: "Time", cell: (event) => time(event.wall_ms) },
      { title: "Event", kind: "text", cell: (event) => event.text },
    ],
  });

  /** @param {string} id */
  constructor(id) {
    this.id = id;
    this.#children = new Table({
      title: "Runs, steps and workers",
      none: "It has none.",
      pageRows: 10,
      key: (child) => child.name,
      text: (child) => `${child.name} ${word(child.state)} ${child.message}`,
      columns: [
        { title: "Name", kind: "text", cell: (child) => link("jobs", `${id}.${child.name}`, child.name), order: (child) => child.name },
        { title: "State", cell: (child) => stateBadge(word(child.state)), order: (child) => child.state },
        { title: "Why it failed", kind: "text", cell: (child) => child.message },
      ],
    });
  }

  /** @param {Job} job */
  async load(job) {
    if (!job.progress) return;
    this.#description = await call("/v1/job-control/describe", { id: this.id });

    const { options } = job.specification;
    if (!options?.first_port && options?.files.at(-1)?.path !== "/extension") return;
    try {
      /** @type {{endpoints: Endpoint[]}} */
      const { endpoints } = await call("/v1/job-operations/list-endpoints", { job: this.id, limit: PAGE_ITEMS });
      this.#endpoints = new Map(endpoints.map((endpoint) => [endpoint.number, endpoint]));
    } catch (error) {
      // Below feature level 9, a cluster does not know the ports that follow from `first_port`.
      if (!options.first_port || Failure.of(error).uncertain) throw error;
    }
  }

  /** Where a task listens. @param {Task} task */
  addresses({ number }) {
    const endpoint = this.#endpoints.get(number);
    return endpoint?.ports.map((port) => `${port.name} ${endpoint.host}:${port.number}`).join(", ") ?? "";
  }

  /** @param {Job} job @param {Task[]} tasks @returns {Record<string, Child>} */
  facts(job, tasks) {
    const { progress, specification: { options } } = job;
    if (!progress) return {};

    const { versions } = this.#description;
    const replaced = tasks.filter((task) => task.version === progress.version && word(task.state) === "online").length;
    const isRolling = change(progress) && (change(progress)?.fallback || tasks.some((task) => task.version !== progress.version));
    return {
      Version: `${progress.version}${versions.length > 0 ? `; it also keeps ${versions.join(", ")}` : ""}`,
      Rollout: Boolean(isRolling) && gauge(replaced / tasks.length, `${replaced} of ${tasks.length} online in version ${progress.version}`),
      "Part of": progress.parent && link("jobs", progress.parent),
      "Waits for": progress.awaits.join(", "),
      Project: options?.placement?.project,
      Schedule: options?.schedule && code(`${options.schedule.cron} ${options.schedule.time_zone}`),
      "Next run": nextRun(job),
    };
  }

  children() {
    const { children, more } = this.#description;
    return children.length > 0 && this.#children.draw(children, more && notice("quiet", "There are more in the list of jobs."));
  }

  events() {
    const events = this.#description.events.map((event, place) => ({ ...event, key: `${event.index} ${place}` }));
    return events.length > 0 && this.#events.draw(events.reverse());
  }
}
