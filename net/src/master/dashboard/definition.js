// What a job is to do: the JobDefinition of job_definition.proto, and how its options are shown.

import { amountsText } from "./amounts.js";
import { code, number, word } from "./dom.js";
/** @import { Amount } from "./amounts.js" */
/** @import { Child } from "./dom.js" */

/**
 * @typedef {{label: string, comparison: string, values: string[]}} Selector
 * @typedef {{http: string, argv: string[]}} Check
 * @typedef {{type: string, argv: string[], container?: {image: string}, tasks?: number, working_directory: string,
 *   secrets: {key: string}[], slots_per_task: number, resources: Amount[], project: string,
 *   placement?: {required: Selector[], preferred: Selector[]}, ports: {name: string}[], first_port: number, publish: {key: string}[],
 *   time_limit_ms: string, task_time_limit_ms: string, after: string[], schedule?: {cron: string, time_zone: string},
 *   engine?: {type: string}, update?: {start_first: boolean, canaries: number, promote_after_ms: string},
 *   disconnect?: {replace_after_ms: string},
 *   fail_if_interrupted: boolean, readiness?: Check, volumes: {name: string}[], abandon_volumes_after_ms: string}} Definition
 */

/** The type as a job's file names it. @param {Definition} definition */
export const typeOf = (definition) => definition.engine?.type ?? word(definition.type);

/** Whether its tasks are started again whenever they end. @param {Definition} definition */
export const isService = ({ type }) => type === "JOB_TYPE_SERVICE" || type === "JOB_TYPE_SYSTEM";

/** As a shell would take it. @param {{argv: string[]}} program */
const command = ({ argv }) => argv.map((text) => (/^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`)).join(" ");

/** The image, if there is one, and the command. @param {Definition} definition */
export const program = (definition) => [definition.container?.image, command(definition)].filter(Boolean).join(" ");

/** A condition on a label, as a job's file has it. @param {Selector} selector */
function condition({ label, comparison, values }) {
  const list = values.join(", ");
  /** @type {Record<string, string | undefined>} */
  const forms = {
    COMPARISON_IN: values.length === 1 ? `${label} = ${list}` : `${label} in (${list})`,
    COMPARISON_NOT_IN: values.length === 1 ? `${label} != ${list}` : `${label} not in (${list})`,
    COMPARISON_MATCHES: `${label} matches ${list}`,
    COMPARISON_EXISTS: label,
    COMPARISON_ABSENT: `!${label}`,
  };
  return forms[comparison] ?? `${label} ${comparison} ${list}`;
}

/** @param {Selector[]} selectors */
export const conditions = (selectors = []) => selectors.length > 0 && code(selectors.map(condition).join("; "));

/** A length of time in the largest unit that needs no rounding; nothing for 0. @param {string} milliseconds */
function exactly(milliseconds) {
  const ms = Number(milliseconds);
  const [unit, length] = Object.entries({ h: 3_600_000, min: 60_000, s: 1000 }).find(([, length]) => ms % length === 0) ?? ["ms", 1];
  return ms > 0 && `${number(ms / length)} ${unit}`;
}

/** The options that the view of a job shows, each by its title. @param {Definition} definition @returns {Record<string, Child>} */
export const options = (definition) => ({
  Project: definition.project,
  Resources: amountsText(definition.resources),
  Constraints: conditions(definition.placement?.required),
  Preferences: conditions(definition.placement?.preferred),
  "Update order": definition.update?.start_first && "start first",
  "Canaries per update": Boolean(definition.update?.canaries) && String(definition.update?.canaries),
  "Promote after": definition.update && exactly(definition.update.promote_after_ms),
  "Replace after disconnect": definition.disconnect && exactly(definition.disconnect.replace_after_ms),
  "On interruption": definition.fail_if_interrupted && "fail",
  "Readiness check": definition.readiness && code(command(definition.readiness) || definition.readiness.http || "TCP"),
  Volumes: definition.volumes.map(({ name }) => name).join(", "),
  "Abandon volumes after": exactly(definition.abandon_volumes_after_ms),
  "Time limit": exactly(definition.time_limit_ms),
  "Task time limit": exactly(definition.task_time_limit_ms),
  Schedule: definition.schedule && code(`${definition.schedule.cron} ${definition.schedule.time_zone}`),
  Image: definition.container && code(definition.container.image),
  Command: command(definition) && code(command(definition)),
  Directory: definition.working_directory,
});
