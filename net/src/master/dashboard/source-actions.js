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
    choice: mayHaveOthers ? { label: "On", options: [`source ${source}`, ALL_SOURCES] } : undefined,
    destroys: label === "Stop",
    run: (where) => change({ control_task: { action: stageAction(label), task, sources: where === ALL_SOURCES ? [] : [source] } }),
  });

  const isOpen = observed?.stage !== "STAGE_FINISHED";
  const isHeld = expected === "STAGE_PAUSED" || observed?.stage === "STAGE_PAUSED";
  return [
    isOpen && isHeld && !status.source.disabled && control("Resume", "It goes on at its checkpoint."),
    isOpen && expected === "STAGE_RUNNING" && control("Pause", "Nothing is copied, and no error is retried, until it is resumed."),
    control("Stop", "The cluster forgets it. The target and its checkpoint stay; to go on, start the task again from its file."),
  ];
}

/** @param {Status} status @param {WorkerStatus[]} workers */
export function transfer({ source: { config: { name } }, bound, subtasks }, workers) {
  const takers = workers.filter(({ worker, stage }) => stage === "WORKER_STAGE_FREE" || (stage === "WORKER_STAGE_RELAY" && worker.relay === name));
  const hasDump = subtasks.some((subtask) => subtask.load_worker);

  return takers.length > 0 && !hasDump && !bound?.releasing && offer({
    label: "Transfer",
    question: `Transfer source ${name}?`,
    effect: "Its subtasks stop, and go on at their checkpoints on the other worker.",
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
    effect: "The cluster forgets its settings and its password. Its worker becomes free.",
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

  if (relay === "STAGE_UNSPECIFIED") return [control("Start", "The worker that has the source keeps its newest part on its own disk.")];

  const hasFailed = relays.some((worker) => worker.relay_observed?.error);
  return [
    (relay === "STAGE_PAUSED" || hasFailed) && control("Resume", "It goes on where it was."),
    relay === "STAGE_RUNNING" && control("Pause", "Its copy stays, and does not grow."),
    control("Stop", "Its copy is deleted on every worker."),
  ];
}

export const rebalance = () => offer({
  label: "Rebalance",
  question: "Rebalance the sources?",
  effect: "Up to 16 sources move to the workers that were chosen for them, or that run their relays. A move interrupts the subtasks.",
  run: () => change({ rebalance: {} }),
});

/** @param {WorkerStatus} status */
export const removeWorker = ({ worker: { name }, stage }) => stage === "WORKER_STAGE_OFFLINE" && offer({
  label: "Remove",
  question: `Remove worker ${name}?`,
  effect: "Its relay is stopped, and a load whose dump it has starts over elsewhere.",
  destroys: true,
  run: () => change({ remove_worker: name }),
});
