// Users, roles and limits. Without the role root, the masters list only the user's own.

import { call } from "./api.js";
import { badge, code, facts, h, heading, lines, number, search, size } from "./dom.js";
import { readable } from "./keys.js";
import { FRAME, NO_END, fromEtcd, isOfRecords, single, under } from "./ranges.js";
import { modesOf } from "./rights.js";
import { Table } from "./table.js";
/** @import { View } from "./dom.js" */
/** @import { Access, Limits, Permission, Role, User } from "./rights.js" */

/** Such as "readwrite jobs web-*". @param {Permission} permission */
function right(permission) {
  const range = fromEtcd(permission);
  const modes = modesOf(permission);
  const start = readable(permission.key);

  const inArea = isOfRecords(range) && /^([^/]+)\/(.*)$/s.exec(start.slice(FRAME.length));
  const named = inArea ? `${inArea[1]} ${inArea[2]}` : `keys ${start}`;

  if (range.end === NO_END) return range.start <= "\0" ? `${modes} keys *` : `${modes} keys from ${start} on`;
  if (range.end === single(range.start).end) return `${modes} ${named}`;
  if (range.end === under(range.start).end) return `${modes} ${named}*`;
  return `${modes} keys from ${start} up to ${readable(btoa(range.end))}`;
}

/** @param {Role} role */
const rights = (role) => (role.name === "root" ? ["everything"] : role.permissions.map(right));

/** @param {Limits} [limits] */
function limitsText(limits = {}) {
  const each = Object.entries(limits).filter(([, most]) => most !== "0").map(([name, most]) => {
    if (name === "bytes") return `${size(most)}/s`;
    if (name === "memory") return `${size(most)} of memory`;
    return `${number(most)} ${name}${name === "requests" ? "/s" : ""}`;
  });
  return each.join(", ") || "none";
}

/** @returns {View} */
export function usersView() {
  /** @type {Access} */
  let access;

  /** @type {Table<User>} */
  const users = new Table({
    title: "Users",
    none: "No users. Add one with “quorate user add”.",
    pageRows: 15,
    key: (user) => user.name,
    text: (user) => [user.name, ...user.roles].join(" "),
    columns: [
      { title: "User", kind: "text", cell: ({ name }) => h("span", {}, h("bdi", {}, name), name === access.caller && " (you)") },
      { title: "Roles", kind: "text", cell: (user) => user.roles.join(", ") },
      { title: "Authentication", cell: (user) => (user.password_hash ? "password or certificate" : "certificate") },
      { title: "Custom limits", kind: "text", optional: true, cell: (user) => user.limits && limitsText(user.limits) },
    ],
  });

  /** @type {Table<Role>} */
  const roles = new Table({
    title: "Roles",
    none: "No roles.",
    pageRows: 15,
    key: (role) => role.name,
    text: (role) => [role.name, ...rights(role)].join(" "),
    columns: [
      { title: "Role", kind: "text", cell: (role) => role.name },
      { title: "Permissions", kind: "text", cell: (role) => lines(rights(role).map(code)) || "none" },
    ],
  });

  return {
    async load() {
      access = await call("/v1/users/list");
    },
    head: () => heading("Users", search("Search user, role, permission")),
    body: () => [
      facts({
        "Access control": access.settings.enabled ? badge("good", "enabled") : badge("warn", "disabled"),
        "Limits per user": limitsText(access.settings.user_limits),
        "Limits per address": limitsText(access.settings.address_limits),
        "Audit log": `${access.settings.audits_keys ? "includes" : "excludes"} key writes`,
      }),
      users.draw(access.users),
      roles.draw(access.roles),
    ],
  };
}
