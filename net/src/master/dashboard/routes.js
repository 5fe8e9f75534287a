// The views, and the right that each needs.

import { clusterView } from "./cluster.js";
import { configurationView } from "./configuration.js";
import { executorView, executorsView } from "./executors.js";
import { jobView, jobsView } from "./jobs.js";
import { keyView, keysView, leaseView, leasesView, watchesView } from "./keys.js";
import { migrationView, sourceView } from "./migration.js";
import { projectsView } from "./projects.js";
import { under } from "./ranges.js";
import { area, may, mayReadSome } from "./rights.js";
import { segmentsView } from "./segments.js";
import { usersView } from "./users.js";
/** @import { View } from "./dom.js" */

/**
 * @typedef {{what: string, holds: () => boolean}} Need a right to read
 * @typedef {{name: string, title: string, list: () => View, item?: (id: string) => View, needs?: Need}} Route
 */

/** @param {string} what an area @returns {Need} */
const allOf = (what) => ({ what, holds: () => may("read", area(what)) });

/** @param {string} what an area, or "keys" @returns {Need} */
const someOf = (what) => ({ what, holds: () => mayReadSome(what === "keys" ? under("") : area(what)) });

/** @type {Route[]} */
export const ROUTES = [
  { name: "cluster", title: "Cluster", list: clusterView },
  { name: "executors", title: "Executors", list: executorsView, item: executorView, needs: allOf("executors") },
  { name: "jobs", title: "Jobs", list: jobsView, item: jobView, needs: someOf("jobs") },
  { name: "segments", title: "Segments", list: segmentsView, item: segmentsView, needs: allOf("collections") },
  { name: "keys", title: "Keys", list: keysView, item: keyView, needs: someOf("keys") },
  { name: "leases", title: "Leases", list: leasesView, item: leaseView, needs: someOf("keys") },
  { name: "watches", title: "Watches", list: watchesView, needs: someOf("keys") },
  { name: "migration", title: "Migration", list: migrationView, item: sourceView, needs: allOf("sources") },
  { name: "projects", title: "Projects", list: projectsView, needs: someOf("projects") },
  { name: "config", title: "Config", list: configurationView, needs: allOf("configuration") },
  { name: "users", title: "Users", list: usersView },
];

/** @param {Route} route */
export const mayOpen = (route) => route.needs?.holds() ?? true;

/** The view in which a user who does not operate the masters begins, if there is one of their own. */
export function home() {
  if (may("write", area("members"))) return undefined;

  const open = ROUTES.filter(mayOpen).map((route) => route.name);
  return ["jobs", "migration", "keys", "segments", "executors", "config", "projects"].find((name) => open.includes(name));
}
