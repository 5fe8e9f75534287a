// Names the fields of a JobDefinition as a job file does.

import { size } from "./dom.js";

/** Replaces the names that differ by more than a unit. @type {[RegExp, string][]} */
const KEYS = [
  [/\bargv$/, "command"],
  [/(^|\.)container\.(?=\w)/, "$1"],
  [/^working_directory$/, "directory"],
  [/^slots_per_task$/, "slots"],
  [/^(ports\[.*\])\.number$/, "$1.host"],
  [/\.port_name$/, ".port"],
  [/^retry\.backoff_initial/, "retry.backoff"],
  [/^retry\.backoff_growth/, "retry.growth"],
  [/^engine\./, ""],
  [/^(volumes\[.*\])\.path$/, "$1"],
];

/** The flags that a job file writes as a choice. */
const CHOICES = new Map([
  ["update.halt_on_failure", ["update.on_failure", "halt"]],
  ["update.start_first", ["update.order", "start-first"]],
  ["fail_if_interrupted", ["on_interruption", "fail"]],
]);

/** A length of time in the largest unit that needs no rounding. @param {string} milliseconds */
function exactDuration(milliseconds) {
  const ms = Number(milliseconds);
  const [unit, length] = Object.entries({ h: 3_600_000, m: 60_000, s: 1000 }).find(([, length]) => ms % length === 0) ?? ["ms", 1];
  return `${ms / length}${unit}`;
}

/** A field's path and text, as the key and the value of a job file. @param {[string, string]} field @returns {[string, string]} */
export function asInFile([path, text]) {
  const [choice, value] = CHOICES.get(path) ?? [];
  if (choice) return [choice, value];

  const key = KEYS.reduce((key, [old, replacement]) => key.replace(old, replacement), path);
  if (key.endsWith("_ms")) return [key.slice(0, -"_ms".length), exactDuration(text)];
  if (key.endsWith("_bytes")) return [key.slice(0, -"_bytes".length), `${size(text)} (${text})`];

  const isEnum = /^(type|(steps\[.*\]\.)?pull|schedule\.overlap|placement\..*\.comparison)$/.test(key) && !path.startsWith("engine.");
  return [key, isEnum ? text.replace(/^(JOB_TYPE|PULL_POLICY|OVERLAP|COMPARISON)_/, "").toLowerCase().replace("_", " ") : text];
}
