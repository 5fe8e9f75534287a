// The whole definition of a job, and the difference between two of its versions.

import { quantity } from "./amounts.js";
import { Code, bytesOf, call, nullFor } from "./api.js";
import { chooser, code, empty, h, notice, panel, parameter } from "./dom.js";
import { asInFile } from "./file-keys.js";
/** @import { Job } from "./jobs.js" */

/** @typedef {{version: number, fields: Map<string, string>}} Version */

/** The fields by which an item of a list is known. */
const NAMES = ["name", "variable", "path", "label", "key"];
/** The fields that have bytes. */
const BYTES = /^files\[.*\]\.content$|^engine\.config$/;

/** @param {string} base64 */
function textOf(base64) {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytesOf(base64));
  } catch {
    return `base64: ${base64}`;
  }
}

/**
 * The fields of a message that are set, each by its path. The items of a list go by their names, so that a new one moves no other.
 * @param {any} value @param {string} path @returns {[string, string][]}
 */
function flatten(value, path) {
  if (Array.isArray(value)) {
    if (value.length > 0 && typeof value[0] !== "object") return [[path, JSON.stringify(value)]];

    const names = new Set();
    return value.flatMap((item, place) => {
      const field = NAMES.find((field) => item[field] && !names.has(item[field])) ?? "";
      const { [field]: name = place, ...rest } = item;
      names.add(name);

      const own = `${path}[${name}]`;
      if (field === "name" && "amount" in item) return [[own, `${quantity(item)}${name === "memory" ? ` (${item.amount})` : ""}`]];
      const fields = field === "name" && "value" in item ? [] : flatten(rest, own);
      return fields.length > 0 ? fields : [[own, item.value ?? ""]];
    });
  }
  if (typeof value === "object") return Object.entries(value).flatMap(([name, inner]) => flatten(inner, path ? `${path}.${name}` : name));

  // 64-bit numbers arrive as strings. No tasks is a choice.
  const isUnset = !value || (value === "0" && /(_ms|_bytes)$/.test(path)) || /^[A-Z_]+_UNSPECIFIED$/.test(value);
  return isUnset && path !== "tasks" ? [] : [[path, BYTES.test(path) ? textOf(value) : String(value)]];
}

/** The lines of a text from the first to the last that differs from the other's, with their numbers. A text of one line stays as it is. @param {string} text */
function changedLines(text, other = "") {
  const lines = text.split("\n");
  const others = other.split("\n");
  if (lines.length === 1 && others.length === 1) return text;

  const common = Math.min(lines.length, others.length);
  let head = 0;
  while (head < common && lines[head] === others[head]) head++;
  let tail = 0;
  while (head + tail < common && lines.at(-1 - tail) === others.at(-1 - tail)) tail++;
  return lines.slice(head, lines.length - tail).map((line, place) => `${head + place + 1}: ${line}`).join("\n");
}

export class Versions {
  /** The current one first. @type {number[]} */
  #all = [];
  /** One version, or the two that are compared. @type {Version[]} */
  #shown = [];

  /** @param {Job} job @param {number[]} kept its earlier versions */
  async load(job, kept) {
    const current = job.progress?.version ?? 0;
    const all = [...new Set([current, ...[...kept].sort((a, b) => b - a)])];
    const chosen = (/** @type {string} */ name) => all.filter((version) => String(version) === parameter(name));

    const shown = [];
    for (const version of [...chosen("from"), chosen("version").at(0) ?? current]) {
      const read = () => call("/v2/jobs/get-version", { id: job.id, version }).catch(nullFor(Code.NOT_FOUND));
      const definition = version === current ? job.definition : await read();
      if (definition) shown.push({ version, fields: new Map(flatten(definition, "").map(asInFile)) });
    }
    this.#all = all;
    this.#shown = shown;
  }

  #choosers() {
    const [current, ...earlier] = this.#all;
    return earlier.length === 0 ? [] : [
      chooser("Version", "version", [["", `Version ${current} (current)`], ...earlier.map((it) => [String(it), `Version ${it}`])]),
      chooser("Compared with", "from", [["", "Compare with…"], ...this.#all.map((it) => [String(it), `Changes from version ${it}`])]),
    ];
  }

  draw() {
    const [first, second] = this.#shown;
    const paths = [...new Set(this.#shown.flatMap(({ fields }) => [...fields.keys()]))];
    const listed = second ? paths.filter((path) => first.fields.get(path) !== second.fields.get(path)) : paths;

    /** @param {string} tag @param {string | undefined} text @param {string | undefined} other */
    const side = (tag, text, other) => text !== undefined && h(tag, {}, code(changedLines(text, other)));
    const rows = listed.map((path) => {
      const [before, after] = this.#shown.map(({ fields }) => fields.get(path));
      const value = second ? [side("del", before, after), side("ins", after, before)] : [code(before ?? "")];
      return h("div", { key: path }, h("dt", {}, path), h("dd", {}, ...value));
    });

    const unknown = ["version", "from"].map(parameter).find((version) => version && !this.#all.includes(Number(version)));
    return panel("Specification", this.#choosers(),
      unknown && notice("warn", `Version ${unknown} of this job is not retained.`),
      rows.length > 0 ? h("dl", { class: "fields" }, ...rows) : empty("No differences."));
  }
}
