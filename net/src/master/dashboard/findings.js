// What `quorate doctor` finds. "Healthy" means that this list is empty.

import { call } from "./api.js";
import { badge, code, count, empty, h, link, panel } from "./dom.js";
/** @import { Child } from "./dom.js" */

/** @typedef {{kind: string, severity: string, subject: string, cause: string, next: string}} Finding */

/** The last answer, the worst finding first; null while there is none. @type {{findings: Finding[], unchecked: string[]} | null} */
let examination = null;

export async function loadFindings() {
  try {
    examination = await call("/v2/doctor/examine");
  } catch (error) {
    examination = null;
    throw error;
  }
}

/** @param {Finding} finding */
const tone = ({ severity }) => (severity === "SEVERITY_WARNING" ? "warn" : "bad");

/** @param {string} text */
const sentence = (text) => `${text[0].toUpperCase()}${text.slice(1)}.`;

/** Advice has its commands between backticks. @param {string} text */
const withCommands = (text) => text.split("`").map((piece, place) => (place % 2 ? code(piece) : piece));

/** The view for each kind of subject, whether that view has a page for each item, and the noun. Masters are on this page. */
const SUBJECTS = new Map([
  ["jobs", { view: "jobs", hasItems: true, noun: "job" }],
  ["executors", { view: "executors", hasItems: true, noun: "executor" }],
  ["collections", { view: "segments", hasItems: true, noun: "collection" }],
  ["sources", { view: "migration", hasItems: false, noun: "source" }],
  ["roles", { view: "users", hasItems: false, noun: "role" }],
]);

/** @param {Finding} finding */
function subjectLink({ subject }) {
  const [kind, ...rest] = subject.split("/");
  const target = SUBJECTS.get(kind);
  const item = target?.hasItems ? rest.join("/") : "";
  return target && h("p", {}, link(target.view, item, item ? `Show ${target.noun} ${item}` : `Show ${target.noun}s`));
}

export const hasFindings = () => Boolean(examination?.findings.length);

export function verdict() {
  if (!examination) return badge("quiet", "not checked yet");

  const { findings } = examination;
  return findings.length > 0 ? badge(tone(findings[0]), count(findings.length, "finding")) : badge("good", "healthy");
}

/** One line for the views that do not have the list. @returns {Child[]} */
export function worstFinding() {
  const [worst, ...others] = examination?.findings ?? [];
  const more = h("a", { href: "#/cluster" }, others.length > 0 ? `See all ${others.length + 1} findings` : "How to fix this");
  return worst ? [h("p", { class: `notice ${tone(worst)}` }, h("strong", {}, sentence(worst.cause)), " ", more)] : [];
}

export function findingsPanel() {
  if (!examination) return panel("Findings", [], empty("Waiting for results from the master."));

  const { findings, unchecked } = examination;
  const rows = findings.map((finding) => h("div", { class: "finding" },
    badge(tone(finding), tone(finding) === "warn" ? "warning" : "critical"),
    h("div", {},
      h("p", {}, h("strong", {}, sentence(finding.cause))),
      h("p", {}, ...withCommands(sentence(finding.next))),
      subjectLink(finding))));
  const gaps = unchecked.map((line) => h("p", { class: "finding quiet" }, `Not checked: ${line}.`));
  return panel("Findings", [], rows.length === 0 && empty("No problems found."), ...rows, ...gaps);
}
