// The frame around the views: routes, refreshing, theme and keyboard.

import { Code, Failure } from "./api.js";
import { loadOverview, overview } from "./cluster.js";
import { badge, button, empty, h, heading, notice, part, patch, time } from "./dom.js";
import { hasFindings, loadFindings, verdict, worstFinding } from "./findings.js";
import { loadActivity } from "./load.js";
import { hasToken, logOut, loginForm } from "./login.js";
import { areRightsKnown, loadRights } from "./rights.js";
import { ROUTES, home, mayOpen } from "./routes.js";
import { loadTicks } from "./ticks.js";
/** @import { Child, View } from "./dom.js" */
/** @import { Route } from "./routes.js" */

/** The pause after a read is `factor` times as long as the read took, so that a busy master is asked less. */
const PAUSE = { factor: 4, leastMs: 1000, mostMs: 10_000, overviewMostMs: 2000, findingsLeastMs: 3000, hurriedMs: 150 };
/** After so long without an answer, the page says that what it shows is old. */
const OVERDUE_MS = 7000;
const THEME = "quorate-theme";
const THEMES = ["auto", "light", "dark"];

/** Reads something again and again, one read at a time. */
class Poller {
  /** When a read last succeeded, Unix milliseconds; 0 = there is nothing to show. */
  loadedAt = 0;
  /** @type {Failure | null} */
  failure = null;
  #load;
  #mostMs;
  #leastMs;
  #running = new AbortController();
  #timer = 0;
  #busy = false;
  #hurried = false;

  /** @param {(signal: AbortSignal) => Promise<void>} load @param {number} mostMs the longest pause */
  constructor(load, mostMs, leastMs = PAUSE.leastMs) {
    this.#load = load;
    this.#mostMs = mostMs;
    this.#leastMs = leastMs;
  }

  start() {
    this.stop();
    this.#running = new AbortController();
    this.#schedule(0);
  }

  stop() {
    this.#running.abort();
    clearTimeout(this.#timer);
  }

  hurry() {
    this.#schedule(PAUSE.hurriedMs);
  }

  /** @param {number} ms */
  #schedule(ms) {
    clearTimeout(this.#timer);
    this.#hurried = this.#busy;
    if (!this.#busy && !this.#running.signal.aborted) this.#timer = setTimeout(() => this.#read(), ms);
  }

  async #read() {
    const begun = performance.now();
    const overdue = setTimeout(() => {
      this.failure ??= new Failure(Code.NO_ANSWER, `${location.host} has not responded yet.`);
      draw();
    }, OVERDUE_MS);
    this.#busy = true;
    try {
      await this.#load(this.#running.signal);
      this.loadedAt = Date.now();
      this.failure = null;
    } catch (error) {
      this.failure = Failure.of(error);
      if ([Code.DENIED, Code.NOT_FOUND, Code.UNAUTHENTICATED].includes(this.failure.code)) this.loadedAt = 0;
    }
    this.#busy = false;
    clearTimeout(overdue);
    const pause = Math.min(this.#mostMs, Math.max(this.#leastMs, PAUSE.factor * (performance.now() - begun)));
    this.#schedule(this.#hurried ? PAUSE.hurriedMs : pause);
    if (mustLogIn()) startOrStop();
    draw();
  }
}

const frame = new Poller(loadOverview, PAUSE.overviewMostMs);
/** Rights need a leader, and the overview must not wait for one. */
const access = new Poller(async () => {
  await loadRights();
  if (["", "#/"].includes(location.hash) && home()) location.replace(`#/${home()}`);
}, PAUSE.mostMs);
/** These need a leader too. */
const ticks = new Poller(loadTicks, PAUSE.mostMs);
const findings = new Poller(loadFindings, PAUSE.mostMs, PAUSE.findingsLeastMs);
const activity = new Poller(loadActivity, PAUSE.mostMs, PAUSE.findingsLeastMs);
/** The address of each list as it was left, with its search. @type {Map<string, string>} */
const lists = new Map();
/** How far each address was scrolled when it was left. @type {Map<string, number>} */
const scrolled = new Map();
let current = open();

const mustLogIn = () => frame.failure?.code === Code.UNAUTHENTICATED;

/** While the rights are not known, every view is offered. */
const offered = () => ROUTES.filter((route) => !areRightsKnown || mayOpen(route));

/** Loads a view, unless the masters would refuse that. @param {Route} route @param {View} view @param {AbortSignal} signal */
async function loadView(route, view, signal) {
  if (!areRightsKnown) await loadRights();
  if (!mayOpen(route)) throw new Failure(Code.DENIED, `This view requires read access to ${route.needs?.what}. See “Users” for your permissions.`);
  await view.load?.(signal);
}

/** The view that the address names. */
function open() {
  const [, name, item] = location.hash.split("?")[0].split("/");
  const route = ROUTES.find((route) => route.name === (name || "cluster"));
  /** @type {View} */
  let view = { head: () => heading("No such page"), body: () => [empty("Choose one of the views above.")] };
  try {
    view = (item ? route?.item?.(decodeURIComponent(item)) : route?.list()) ?? view;
  } catch {
    // The item is malformed: there is no such page.
  }
  const poller = route && view.load ? new Poller((signal) => loadView(route, view, signal), PAUSE.mostMs) : frame;
  return { route, item, view, poller, address: location.hash };
}

function startOrStop() {
  for (const poller of new Set([frame, access, findings, ticks, activity, current.poller])) {
    const isIdle = (poller === ticks && current.route?.name !== "segments") || (poller === activity && current.route?.name !== "cluster");
    if (isIdle || document.hidden || mustLogIn()) poller.stop();
    else poller.start();
  }
}

function navigate() {
  if (current.poller !== frame) current.poller.stop();
  current = open();
  /** @type {HTMLDialogElement} */ (part("question")).close();
  patch(part("view"), []);
  part("view").focus();
  scrollTo(0, 0);
  startOrStop();
  draw();
}

/** @param {Poller} poller */
const age = ({ loadedAt }) => (loadedAt ? ` Showing data from ${time(loadedAt)}.` : "");

/** @returns {Child[]} */
function banners() {
  const { failure, loadedAt } = frame;
  if (!failure) return loadedAt && current.route?.name !== "cluster" ? worstFinding() : [];
  if (failure.code === Code.DENIED || mustLogIn()) return [];
  const others = overview.masters.filter(({ member }) => member.id !== overview.node).map(({ member }) => member.client_address);
  const title = failure.code === Code.NO_ANSWER ? "Connection lost." : failure.title;
  return [notice("bad", title + age(frame), `${failure.message}${others.length ? ` Other masters: ${others.join(", ")}.` : ""}`)];
}

/** @returns {Child[]} */
function content() {
  const { view, poller } = current;
  const { failure, loadedAt } = poller;
  const inBanner = failure?.code === frame.failure?.code && banners().length > 0;
  return [
    view.head(),
    failure && !inBanner && h("div", { role: "alert" }, notice("bad", failure.title + age(poller), failure.message)),
    poller === frame && !failure && !areRightsKnown && access.failure
      && notice("warn", "Your permissions could not be loaded, so actions are hidden.", access.failure.message),
    ...(loadedAt ? view.body() : [!failure && empty("Loading…")]),
  ];
}

/** @returns {Child[]} */
function account() {
  const theme = document.documentElement.dataset.theme ?? "auto";
  const nextTheme = () => {
    const next = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length];
    document.documentElement.dataset.theme = next;
    localStorage.setItem(THEME, next);
    draw();
  };
  return [
    frame.loadedAt > 0 && (frame.failure ? badge("bad", "stale data") : verdict()),
    !mustLogIn() && overview.user && h("bdi", {}, overview.user),
    !mustLogIn() && hasToken() && button("Log out", logOut),
    button(`Theme: ${theme}`, nextTheme),
  ];
}

function draw() {
  const { route, poller } = current;
  const main = part("view");
  const [focused, hadForm] = [document.activeElement, Boolean(part("user"))];
  const problems = banners();
  document.title = `${problems.length || hasFindings() ? "⚠ " : ""}${route ? `${route.title} · ` : ""}Quorate`;
  patch(part("views"), offered().map((to) => h("a", { key: to.name, href: `#/${to.name}`, "aria-current": to === route && "page" }, to.title)));
  part("views").hidden = mustLogIn();
  patch(part("account"), account());
  patch(part("troubles"), problems);
  patch(main, mustLogIn() ? [loginForm(frame.failure?.message ?? "")] : content());
  main.classList.toggle("old", !mustLogIn() && Boolean(poller.failure || frame.failure?.uncertain));
  main.classList.toggle("gone", !poller.loadedAt);
  if (mustLogIn() && !hadForm) part("user").focus();
  else if (!focused?.isConnected) main.focus({ preventScroll: true });

  // Only a view that has its rows is long enough.
  if (poller.loadedAt && scrolled.has(current.address)) {
    scrollTo(0, scrolled.get(current.address) ?? 0);
    scrolled.delete(current.address);
  }
}

/** @param {number} step */
function focusRow(step) {
  const rows = /** @type {HTMLElement[]} */ ([...document.querySelectorAll("tbody tr")]);
  rows[Math.max(0, rows.findIndex((row) => row.contains(document.activeElement)) + step)]?.focus();
}

/** What a key does where the focus is. @param {string} key @param {Element} target @returns {(() => unknown) | undefined} */
function shortcut(key, target) {
  if (target instanceof HTMLInputElement) {
    if (key === "Enter" || key === "ArrowDown") return () => focusRow(1);
    // Before that, the browser clears the field.
    return key === "Escape" && !target.value ? () => part("view").focus() : undefined;
  }
  const inRow = target.closest("tbody tr");
  if (key === "j" || (inRow && key === "ArrowDown")) return () => focusRow(1);
  if (key === "k" || (inRow && key === "ArrowUp")) return () => focusRow(-1);
  if (key === "Enter" && target === inRow) return () => target.querySelector("a")?.click();
  if (key === "/") return () => part("view").querySelector("input")?.focus();
  const list = `#/${current.route?.name}`;
  if (key === "Escape" && current.route && current.item) return () => location.assign(lists.get(list) ?? list);
  const route = offered()[Number(key) - 1];
  return route && (() => location.assign(`#/${route.name}`));
}

addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing || mustLogIn() || document.querySelector("dialog[open]")) return;
  const run = shortcut(event.key, /** @type {Element} */ (event.target));
  if (!run) return;
  event.preventDefault();
  run();
});
addEventListener("hashchange", ({ oldURL }) => {
  if (current.route && !current.item) lists.set(`#/${current.route.name}`, new URL(oldURL).hash);
  scrolled.set(new URL(oldURL).hash, scrollY);
  navigate();
});
addEventListener("redraw", draw);
addEventListener("refresh", () => {
  current.poller.hurry();
  draw();
});
document.addEventListener("visibilitychange", startOrStop);

history.scrollRestoration = "manual";
addEventListener("beforeunload", () => history.replaceState({ scrollY }, ""));
if (history.state?.scrollY) scrolled.set(location.hash, history.state.scrollY);
document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? "auto";
startOrStop();
draw();
