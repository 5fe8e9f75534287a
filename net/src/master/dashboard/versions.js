// The whole definition of a job, and the difference between two of its versions.

import { Code, bytesOf, call, nullFor } from "./api.js";
import { chooser, code, empty, h, panel, parameter } from "./dom.js";
/** @import { Job } from "./jobs.js" */

/** @typedef {{version: number, fields: Map<string, string>}} Version */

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

    return value.flatMap(({ name, path: file, ...rest }, place) => {
      const item = `${path}[${name || file || place}]`;
      const fields = "value" in rest && name ? [] : flatten(name ? { ...rest, path: file } : rest, item);
      return fields.length > 0 ? fields : [[item, rest.value ?? ""]];
    });
  }
  if (typeof value === "object") return Object.entries(value).flatMap(([name, inner]) => flatten(inner, path ? `${path}.${name}` : name));

  // 64-bit numbers arrive as strings. No tasks is a choice.
  const isUnset = !value || (value === "0" && /(_ms|_bytes)$/.test(path)) || /^[A-Z_]+_UNSPECIFIED$/.test(value);
  return isUnset && path !== "tasks" ? [] : [[path, BYTES.test(path) ? textOf(value) : String(value)]];
}

export class Versions {
  /** The current one first. @type {number[]} */
  #all = [];
  /** One version, or the two that are compared. @type {Version[]} */
  #shown = [];

  /** @param {Job} job @param {number[]} kept its earlier versions */
  async load(job, kept) {
    const current = job.progress?.version ?? 0;
    const all = [...new Set([current, ...[...kept].reverse()])];
    const chosen = (/** @type {string} */ name) => all.filter((version) => String(version) === parameter(name));

    const shown = [];
    for (const version of [...chosen("from"), chosen("version").at(0) ?? current]) {
      const read = () => call("/v2/jobs/get-version", { id: job.id, version }).catch(nullFor(Code.NOT_FOUND));
      const definition = version === current ? job.definition : await read();
      if (definition) shown.push({ version, fields: new Map(flatten(definition, "")) });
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

    /** @param {string} path @param {Version} from @param {string} tag */
    const side = (path, { fields }, tag) => fields.has(path) && h(tag, {}, code(fields.get(path) ?? ""));
    const rows = listed.map((path) => h("div", { key: path },
      h("dt", {}, path),
      h("dd", {}, side(path, first, second ? "del" : "span"), second && side(path, second, "ins"))));
    return panel("Definition", this.#choosers(), rows.length > 0 ? h("dl", { class: "fields" }, ...rows) : empty("Nothing differs."));
  }
}
