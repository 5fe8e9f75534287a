// Projects with their quotas and what they use, and the registered types of jobs.

import { amountsText, quantity } from "./amounts.js";
import { Code, Failure, call } from "./api.js";
import { action, code, gauge, h, heading, lines, search } from "./dom.js";
import { area, isUnlimited, mayReadSome } from "./rights.js";
import { Table } from "./table.js";
/** @import { Amount } from "./amounts.js" */
/** @import { View } from "./dom.js" */

/**
 * @typedef {{project: {name: string, priority: number, quota: Amount[]}, used: Amount[]}} Status
 * @typedef {{name: string, argv: string[]}} JobType
 */

/** @param {Status} status */
function quotas({ project, used }) {
  return project.quota.map((most) => {
    const taken = used.find(({ name }) => name === most.name) ?? { ...most, amount: "0" };
    const share = most.amount === "0" ? 1 : Number(taken.amount) / Number(most.amount);
    return gauge(share, `${most.name} ${quantity(taken)} of ${quantity(most)}`, share >= 1 ? "warn" : "busy");
  });
}

/** @param {Status} status */
const usedWithoutQuota = ({ project, used }) => used.filter(({ name }) => project.quota.every((most) => most.name !== name));

/** @param {Status} status */
const linkToJobs = ({ project: { name } }) =>
  (mayReadSome(area("jobs")) ? h("a", { href: `#/jobs?project=${encodeURIComponent(name)}` }, name) : name);

/** A project that uses anything has jobs, and so cannot be deleted. @param {Status} status */
const deleteProject = ({ project: { name }, used }) => isUnlimited && used.length === 0 && action({
  label: "Delete",
  question: `Delete project ${name}?`,
  effect: "Jobs can no longer use this project. All of its jobs must have ended first.",
  destroys: true,
  async run() {
    await call("/v1/job-control/change-registry", { delete_project: name });
    return `Project ${name} deleted.`;
  },
});

/** The names of the projects whose tasks may be preempted. @returns {Promise<Set<string>>} */
async function readPreemptible() {
  try {
    /** @type {{policies: {project: string, preemptible: boolean}[]}} */
    const { policies } = await call("/v1/job-operations/list-policies");
    return new Set(policies.filter((policy) => policy.preemptible).map((policy) => policy.project));
  } catch (error) {
    // The request has no fields, so it is invalid only to a leader that knows no policies.
    if (Failure.of(error).code === Code.INVALID) return new Set();
    throw error;
  }
}

/** @returns {View} */
export function projectsView() {
  /** @type {{projects: Status[], types: JobType[]}} */
  let registry;
  /** @type {Set<string>} */
  let preemptible;

  /** @type {Table<Status>} */
  const projects = new Table({
    title: "Projects",
    none: "No projects. Create one with “quorate project set”.",
    key: ({ project }) => project.name,
    text: ({ project }) => project.name,
    columns: [
      { title: "Project", kind: "text", cell: linkToJobs, order: ({ project }) => project.name },
      { title: "Priority", kind: "number", cell: ({ project }) => String(project.priority), order: ({ project }) => project.priority },
      { title: "Preemptible", cell: ({ project }) => (preemptible.has(project.name) ? "yes" : "no") },
      { title: "Quota usage", kind: "text", cell: (status) => lines(quotas(status)) || "no quota" },
      { title: "Other usage", kind: "text", cell: (status) => amountsText(usedWithoutQuota(status)) },
      { title: "Action", kind: "actions", cell: deleteProject },
    ],
  });

  /** @type {Table<JobType>} */
  const types = new Table({
    title: "Job types",
    none: "No job types.",
    key: (type) => type.name,
    text: (type) => [type.name, ...type.argv].join(" "),
    columns: [
      { title: "Type", kind: "text", cell: (type) => type.name },
      { title: "Command", kind: "text", cell: (type) => code(type.argv.join(" ")) },
    ],
  });

  return {
    async load() {
      [registry, preemptible] = await Promise.all([call("/v1/job-control/get-registry"), readPreemptible()]);
    },
    head: () => heading("Projects", search("Search projects")),
    body: () => [projects.draw(registry.projects), registry.types.length > 0 && types.draw(registry.types)],
  };
}
