// What the user may do, so that the page offers nothing else. This protects nothing: the masters check every request.

import { call } from "./api.js";
import { link } from "./dom.js";
import { FRAME, fromEtcd, isOfRecords, merged, single, under, within } from "./ranges.js";
/** @import { Range } from "./ranges.js" */

/**
 * @typedef {"read" | "write"} Mode
 * @typedef {Record<string, string>} Limits
 * @typedef {{permType?: string, key: string, range_end?: string}} Permission
 * @typedef {{name: string, permissions: Permission[]}} Role
 * @typedef {{name: string, roles: string[], password_hash: string, limits?: Limits}} User
 * @typedef {{enabled: boolean, audits_keys: boolean, user_limits?: Limits, address_limits?: Limits}} Settings
 * @typedef {{settings: Settings, users: User[], roles: Role[], caller: string}} Access
 */

/** How long rights count as fresh. Whoever has all rights gets all users and roles with them, and so asks less often. */
const FRESH_MS = { limited: 5000, unlimited: 60_000 };

export let areRightsKnown = false;
/** The user has the role root, or the cluster checks no rights. */
export let isUnlimited = false;

let granted = { read: rangesOf([], "read"), write: rangesOf([], "write") };
let freshUntil = 0;
/** @type {Promise<void> | null} */
let reading = null;

/** "read", "write" or "readwrite". @param {Permission} permission */
export const modesOf = (permission) => (permission.permType ?? "READ").toLowerCase();

/** @param {Role[]} roles @param {Mode} mode */
function rangesOf(roles, mode) {
  const ranges = roles.flatMap((role) => role.permissions).filter((permission) => modesOf(permission).includes(mode)).map(fromEtcd);
  return { records: merged(ranges.filter(isOfRecords)), keys: merged(ranges.filter((range) => !isOfRecords(range))) };
}

async function readRights() {
  /** @type {Access} */
  const { settings, users, roles, caller } = await call("/v1/users/list");
  const names = users.find((user) => user.name === caller)?.roles ?? [];
  const own = roles.filter((role) => names.includes(role.name));

  areRightsKnown = true;
  isUnlimited = !settings.enabled || names.includes("root");
  granted = { read: rangesOf(own, "read"), write: rangesOf(own, "write") };
  freshUntil = performance.now() + (isUnlimited ? FRESH_MS.unlimited : FRESH_MS.limited);
}

/** Reads the rights unless they are fresh. Calls that overlap share one request. */
export async function loadRights() {
  if (performance.now() < freshUntil) return;
  await (reading ??= readRights().finally(() => (reading = null)));
}

/** The things of an area whose names have a prefix. @param {string} name */
export const area = (name, prefix = "") => under(`${FRAME}${name}/${prefix}`);

/** One thing of an area. @param {string} areaName @param {string} name */
export const thing = (areaName, name) => single(`${FRAME}${areaName}/${name}`);

/** The parts of a range to which the user has a right. @param {Mode} mode @param {Range} range */
export const permitted = (mode, range) => (isUnlimited ? [range] : within(granted[mode][isOfRecords(range) ? "records" : "keys"], range));

/** Whether the user has a right to all of a range. @param {Mode} mode @param {Range} range */
export const may = (mode, range) => permitted(mode, range).some(({ start, end }) => start === range.start && end === range.end);

/** @param {Range} range */
export const mayReadSome = (range) => permitted("read", range).length > 0;

/** A link to a job, or only its label if the user could not follow it. @param {string} id */
export const linkToJob = (id, label = id) => (may("read", thing("jobs", id)) ? link("jobs", id, label) : label);
