// What an operator does with subtasks, sources, relays and migration workers. Each action is offered only where it can succeed.

import { call } from "./api.js";
import { action } from "./dom.js";
import { area, may } from "./rights.js";
/** @import { Action } from "./dom.js" */
/** @import { Row, Status } from "./migration.js" */
/** @import { WorkerStatus } from "./sources.js" */

const NOTES_SHOWN = 3;
const ALL_SOURCES = "all sources of the task";

/** Makes a change, and returns what the masters say of it. @param {object} request a ChangeSourcesRequest */
async function change(request) {
  /** @type {{notes: string[]}} */
  const { notes } = await call("/v1/sources/change", request);
  const text = notes.slice(0, NOTES_SHOWN).join("; ") + (notes.length > NOTES_SHOWN ? "; and more." : ".");
  return text[0].toUpperCase() + text.slice(1);
}

/** @param {Action} what */
const offer = (what) => may("write", area("sources")) && action(what);

/** @param {string} verb */
const stageAction = (verb) => `STAGE_ACTION_${verb.toUpperCase()}`;

/** @param {Row} row @param {boolean} mayHaveOthers the task may have further sources */
export function subtaskActions({ task, source, expected, observed, status }, mayHaveOthers) {
  /** @param {string} label @param {string} effect */
  const control = (label, effect) => offer({
    label,
    question: mayHaveOthers ? `${label} task ${task}?` : `${label} task ${task} on ${source}?`,
    effect,
    choice: mayHaveOthers ? { label: "Apply to", options: [`source ${source}`, ALL_SOURCES] } : undefined,
    destroys: label === "Stop",
    run: (where) => change({ control_task: { action: stageAction(label), task, sources: where === ALL_SOURCES ? [] : [source] } }),
  });

  const isOpen = observed?.stage !== "STAGE_FINISHED";
  const isHeld = expected === "STAGE_PAUSED" || observed?.stage === "STAGE_PAUSED";
  return [
    isOpen && isHeld && !status.source.disabled && control("Resume", "The task resumes from its checkpoint."),
    isOpen && expected === "STAGE_RUNNING" && control("Pause", "Copying and automatic retries stop until you resume the task."),
    control("Stop", "The task is deleted. The target and its checkpoint are kept, so you can continue by starting the task from its file."),
  ];
}

/** @param {Status} status @param {WorkerStatus[]} workers */
export function transfer({ source: { config: { name } }, bound, subtasks }, workers) {
  const takers = workers.filter(({ worker, stage }) => stage === "WORKER_STAGE_FREE" || (stage === "WORKER_STAGE_RELAY" && worker.relay === name));
  const hasDump = subtasks.some((subtask) => subtask.load_worker);

  return takers.length > 0 && !hasDump && !bound?.releasing && offer({
    label: "Transfer",
    question: `Transfer source ${name}?`,
    effect: "The source's subtasks stop, and resume from their checkpoints on the new worker.",
    choice: { label: "To worker", options: takers.map(({ worker }) => worker.name) },
    run: (worker) => change({ transfer: { name, worker } }),
  });
}

/** @param {Status} status */
export function enableOrDisable({ source: { config: { name }, disabled } }) {
  const label = disabled ? "Enable" : "Disable";
  return offer({
    label,
    question: `${label} source ${name}?`,
    effect: disabled ? "Its subtasks stay paused until you resume them." : "Its subtasks are paused, and none can be started or resumed.",
    run: () => change({ enable: { name, enabled: disabled } }),
  });
}

/** Only a source that nothing uses: a click must not end tasks that its question does not name. @param {Status} status */
export function deleteSource({ source: { config: { name }, relay_follows }, subtasks, relays }) {
  return subtasks.length === 0 && (relay_follows || relays.length === 0) && offer({
    label: "Delete",
    question: `Delete source ${name}?`,
    effect: "The source's settings and password are deleted. Its worker becomes free.",
    destroys: true,
    async run() {
      const outcome = await change({ delete: { name } });
      if (location.hash.startsWith("#/migration/")) location.replace("#/migration");
      return outcome;
    },
  });
}

/** @param {Status} status */
export function relayActions({ source: { config: { name }, relay }, relays }) {
  /** @param {string} verb @param {string} effect */
  const control = (verb, effect) => offer({
    label: `${verb} relay`,
    question: `${verb} the relay of ${name}?`,
    effect,
    destroys: verb === "Stop",
    run: () => change({ relay: { action: stageAction(verb), source: name } }),
  });

  if (relay === "STAGE_UNSPECIFIED") return [control("Start", "The source's worker stores recent changes in a local relay log.")];

  const hasFailed = relays.some((worker) => worker.relay_observed?.error);
  return [
    (relay === "STAGE_PAUSED" || hasFailed) && control("Resume", "The relay resumes from its last position."),
    relay === "STAGE_RUNNING" && control("Pause", "The relay stops fetching changes. The relay log is kept."),
    control("Stop", "The relay log is deleted on every worker."),
  ];
}

export const rebalance = () => offer({
  label: "Rebalance",
  question: "Rebalance the sources?",
  effect: "Up to 16 sources move to their preferred workers, or to workers that run their relays. Their subtasks are interrupted.",
  run: () => change({ rebalance: {} }),
});

/** @param {WorkerStatus} status */
export const removeWorker = ({ worker: { name }, stage }) => stage === "WORKER_STAGE_OFFLINE" && offer({
  label: "Remove",
  question: `Remove worker ${name}?`,
  effect: "The worker's relay is stopped. If the worker holds the dump for an initial load, that load restarts on another worker.",
  destroys: true,
  run: () => change({ remove_worker: name }),
});
