// Views describe what they show with `h`, and `patch` changes only what differs: so focus, selection and scroll outlast a refresh.
// A string always becomes a text node. Nothing here parses markup.

import { Failure } from "./api.js";

/**
 * @typedef {Record<string, string | number | boolean | undefined | ((event: any) => unknown)>} Attributes
 *   `on…` are handlers; `key` tells siblings apart where their places change
 * @typedef {{tag: string, attributes: Attributes, children: Child[]}} Sketch
 * @typedef {Sketch | string | false | null | undefined} Child
 * @typedef {"good" | "busy" | "warn" | "bad" | "quiet"} Tone
 *
 * @typedef {object} View
 * @property {() => Child} head shown in any case
 * @property {() => Child[]} body shown once `load` has succeeded
 * @property {(signal: AbortSignal) => Promise<void>} [load] called again and again, until the signal says that the view is left or
 *   hidden; a view without it shows the overview
 */

/** @param {string} tag @param {Attributes} attributes @param {Child[]} children @returns {Sketch} */
export const h = (tag, attributes, ...children) => ({ tag, attributes, children });

/** What each node was last made from. @type {WeakMap<Node, {identity: string, attributes: Attributes}>} */
const drawn = new WeakMap();

/** @param {Element} parent @param {Child[]} children */
export function patch(parent, children) {
  /** @type {Map<string, Sketch | string>} */
  const wanted = new Map();
  children.forEach((child, place) => {
    if (child) wanted.set(typeof child === "string" ? `${place}` : `${child.tag} ${child.attributes.key ?? `#${place}`}`, child);
  });
  /** @type {Map<string, ChildNode>} */
  const kept = new Map();
  for (const node of [...parent.childNodes]) {
    const identity = drawn.get(node)?.identity;
    if (identity && wanted.has(identity)) kept.set(identity, node);
    else node.remove();
  }
  let next = parent.firstChild;
  for (const [identity, child] of wanted) {
    const node = kept.get(identity) ?? (typeof child === "string" ? new Text() : document.createElement(child.tag));
    if (typeof child === "string") setText(/** @type {Text} */ (node), child);
    else setElement(/** @type {Element} */ (node), child);
    drawn.set(node, { identity, attributes: typeof child === "string" ? {} : child.attributes });
    // Moving a node would take its focus: the others move around it.
    if (node === next || node.contains(document.activeElement)) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** @param {Text} node @param {string} text */
function setText(node, text) {
  if (!text.startsWith(node.data)) node.data = text;
  else if (text.length > node.length) node.appendData(text.slice(node.length));
}

/** @param {Element} element @param {Sketch} sketch */
function setElement(element, { attributes, children }) {
  const before = drawn.get(element)?.attributes ?? {};
  for (const name of Object.keys({ ...before, ...attributes })) {
    const value = attributes[name];
    if (name === "key" || value === before[name]) continue;
    if (name.startsWith("on")) Reflect.set(element, name, value ?? null);
    else if (value === false || value === undefined) element.removeAttribute(name);
    else element.setAttribute(name, String(value));
  }
  patch(element, children);
}

/** An element of index.html. @param {string} id */
export const part = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** Draws the page from what is known. */
export const redraw = () => void dispatchEvent(new Event("redraw"));
/** The same, and asks the master soon. */
export const refresh = () => void dispatchEvent(new Event("refresh"));

// ---- The address: #/view/item?parameters

const parameters = () => new URLSearchParams(location.hash.split("?")[1]);

/** @param {string} name */
export const parameter = (name) => parameters().get(name) ?? "";

/** @param {string} name @param {string} value */
export function setParameter(name, value) {
  const all = parameters();
  if (value) all.set(name, value);
  else all.delete(name);
  history.replaceState(null, "", `${location.hash.split("?")[0] || "#/"}${all.size ? "?" : ""}${all}`);
  refresh();
}

/** @param {string} view @param {string} item @param {Child} label */
export const link = (view, item, label = item) => h("a", { href: `#/${view}/${encodeURIComponent(item)}` }, label);

// ---- Numbers and words

/** @param {string | number} value */
export const number = (value) => String(value).replace(/\B(?=(\d{3})+$)/g, ",");

/** @param {string | number} amount @param {string} noun */
export const count = (amount, noun) => `${number(amount)} ${noun}${Number(amount) === 1 ? "" : "s"}`;

/** @param {string | number} bytes */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = Math.floor(Math.log2(Number(bytes) || 1) / 10);
  return `${Number((Number(bytes) / 1024 ** power).toFixed(1))} ${units[power]}`;
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : count(Math.round(seconds / 86_400), "day");
}

// Swedish dates are those of ISO 8601.
const CLOCK = new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "medium" });

/** In the browser's time zone; nothing for 0. @param {string | number} unixMs */
export const time = (unixMs) => (Number(unixMs) ? CLOCK.format(Number(unixMs)) : "");

/** "running" for JOB_STATE_RUNNING. @param {string} name */
export const word = (name) => name.slice(name.lastIndexOf("_") + 1).toLowerCase();

/** @param {string} text */
export const shorten = (text) => (text.length > 120 ? `${text.slice(0, 119)}…` : text);

// ---- The parts of views

/** @param {string} text */
export const code = (text) => h("code", {}, text);

/** @param {string} text */
export const empty = (text) => h("p", { class: "empty" }, text);

/** @param {Tone} tone @param {string} text */
export const badge = (tone, text) => h("span", { class: `badge ${tone}` }, text);

/** @param {Tone} tone @param {string} title @param {string} text */
export const notice = (tone, title, text = "") => h("p", { class: `notice ${tone}` }, h("strong", {}, title), " ", text);

/** @param {string} label @param {() => unknown} onclick @param {Attributes} more */
export const button = (label, onclick, more = {}) => h("button", { type: "button", onclick, ...more }, label);

/** Buttons side by side; nothing if there are none. @param {Child[]} all */
export const buttons = (all) => all.some(Boolean) && h("div", { class: "buttons" }, ...all);

/** Parts one below the other; nothing if there are none. @param {Child[]} all */
export const lines = (all) => all.some(Boolean) && h("div", {}, ...all.map((line) => line && h("div", {}, line)));

/** @param {number} share 0 to 1 @param {string} text @param {Tone} tone */
export const gauge = (share, text, tone = "busy") =>
  h("span", { class: `gauge ${tone}` }, h("progress", { value: share || 0, "aria-hidden": true }), text);

/** @param {string} title @param {Child[]} tools */
export const heading = (title, ...tools) => h("div", { class: "bar" }, h("h1", {}, title), ...tools);

/** @param {string} title @param {Child[]} tools @param {Child[]} content */
export const panel = (title, tools, ...content) =>
  h("section", { class: "panel", "aria-label": title }, h("div", { class: "bar" }, h("h2", {}, title), ...tools), ...content);

/** Names with values; empty ones are left out. @param {Record<string, Child>} pairs */
export function facts(pairs) {
  const rows = Object.entries(pairs).map(([name, value]) => value && h("div", {}, h("dt", {}, name), h("dd", {}, value)));
  return h("dl", { class: "panel facts" }, ...rows);
}

/** A field whose text is kept in the address. Tables filter by the parameter `q`. @param {string} label */
export function search(label, name = "q") {
  const oninput = (/** @type {{target: HTMLInputElement}} */ event) => setParameter(name, event.target.value);
  const field = { type: "search", maxlength: 4096, autocomplete: "off", autocapitalize: "none", spellcheck: "false" };
  return h("input", { ...field, name, value: parameter(name), placeholder: label, "aria-label": label, oninput });
}

/** A list whose choice is kept in the address. @param {string} label @param {string} name @param {string[][]} options values with texts */
export function chooser(label, name, options) {
  const onchange = (/** @type {{target: HTMLSelectElement}} */ event) => setParameter(name, event.target.value);
  const all = options.map(([value, text]) => h("option", { key: value, value, selected: value === parameter(name) }, text));
  return h("select", { "aria-label": label, onchange }, ...all);
}

// ---- Actions

/**
 * @typedef {object} Action
 * @property {string} label on its button
 * @property {string} question
 * @property {string} effect what follows from a yes
 * @property {{label: string, options: string[]}} [choice] asked along with the question; the first option is the default
 * @property {(chosen: string) => Promise<string>} run does it, and says what came of it
 * @property {boolean} [destroys] it cannot be taken back
 */

const OUTCOME_MS = 8000;
let outcomeTimer = 0;
/** The action whose question is open. @type {Action | null} */
let asked = null;

/** @param {Child} outcome */
function announce(outcome) {
  patch(part("outcome"), [outcome]);
  clearTimeout(outcomeTimer);
  outcomeTimer = setTimeout(() => patch(part("outcome"), []), OUTCOME_MS);
}

/** A button that asks first. @param {Action} what */
export const action = (what) => button(what.label, () => ask(what), { "aria-haspopup": "dialog", title: what.question });

/** @param {Action} what */
function ask(what) {
  const dialog = /** @type {HTMLDialogElement} */ (part("question"));
  const isOpen = () => dialog.open && asked === what;
  let running = false;

  /** @param {Child} [refusal] */
  const draw = (refusal) => patch(dialog, [
    h("h2", { id: "question-title" }, what.question),
    h("p", { id: "question-effect" }, what.effect),
    what.choice && h("label", { class: "bar" },
      what.choice.label,
      h("select", {}, ...what.choice.options.map((option) => h("option", { value: option }, option)))),
    refusal && h("div", { role: "alert" }, refusal),
    h("div", { class: "bar end" },
      button(running || refusal ? "Close" : "No", () => dialog.close(), { autofocus: true }),
      button(running ? "Waiting…" : `Yes, ${what.label.toLowerCase()}`, confirm, {
        class: `primary ${what.destroys ? "bad" : "busy"}`,
        "aria-disabled": running,
      })),
  ]);

  async function confirm() {
    if (running) return;
    running = true;
    draw();
    try {
      announce(notice("good", await what.run(dialog.querySelector("select")?.value ?? "")));
      if (isOpen()) dialog.close();
    } catch (error) {
      const failure = Failure.of(error);
      const refusal = notice("bad", failure.uncertain ? "The action may or may not have been applied." : failure.title, failure.message);
      running = false;
      if (isOpen()) draw(refusal);
      else announce(refusal);
    }
    refresh();
  }

  asked = what;
  // What was chosen for an earlier question must not answer this one.
  patch(dialog, []);
  draw();
  dialog.showModal();
}
