// Keys, leases and watches. etcd's gateway leaves out fields that have their default values.

import { Code, Failure, PAGE_ITEMS, bytesOf, call } from "./api.js";
import { overview } from "./cluster.js";
import { action, badge, code, duration, empty, facts, gauge, h, heading, link, number, panel, parameter } from "./dom.js";
import { search, shorten, size } from "./dom.js";
import { keyOf, single, toEtcd, under } from "./ranges.js";
import { may, mayReadSome } from "./rights.js";
import { Extent, Table } from "./table.js";
/** @import { Master } from "./cluster.js" */
/** @import { View } from "./dom.js" */

/**
 * @typedef {{key: string, value?: string, create_revision: string, mod_revision: string, version: string, lease?: string}} Item
 * @typedef {{TTL?: string, grantedTTL?: string, keys?: string[]}} Lease
 */

const VALUE_SHOWN_CHARACTERS = 256 * 1024;
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @param {string} character */
function escaped(character) {
  const hex = (character.codePointAt(0) ?? 0).toString(16).padStart(2, "0");
  return hex.length === 2 ? `\\x${hex}` : `\\u{${hex}}`;
}

/** Bytes as text. Escapes what is no UTF-8, is invisible, or would reorder the text around it. @param {string} base64 */
export function readable(base64, keepLines = false) {
  try {
    return UTF8.decode(bytesOf(base64)).replace(keepLines ? /(?![\n\t])[\p{Cc}\p{Cf}]/gu : /[\p{Cc}\p{Cf}]/gu, escaped);
  } catch {
    return atob(base64).replace(/[^ -~]/g, escaped);
  }
}

/** In hexadecimal, as the command line has it. @param {string} id */
const leaseName = (id) => BigInt.asUintN(64, BigInt(id)).toString(16).padStart(16, "0");

/** @param {string | undefined} id */
const leaseLink = (id) => id && link("leases", id, code(leaseName(id)));

/** @param {string} key */
const keyLink = (key) => link("keys", key, code(shorten(readable(key))));

/** @param {Lease} lease */
function timeLeft({ TTL = "0", grantedTTL }) {
  const [left, granted] = [Number(TTL) * 1000, Number(grantedTTL) * 1000];
  return left < 0 ? "expired" : gauge(left / granted, `${duration(left)} of ${duration(granted)}`);
}

/** @param {string} key in base64 */
const mayWrite = (key) => may("write", single(atob(key)));

/** Quorate's own records can only be read. @param {string} key */
const deleteKey = (key) => !atob(key).startsWith("/_frame/") && mayWrite(key) && action({
  label: "Delete",
  question: `Delete key ${readable(key)}?`,
  effect: "Only this key is deleted. Its watchers are notified.",
  destroys: true,
  async run() {
    const { deleted } = await call("/v3/kv/deleterange", { key });
    if (location.hash.startsWith("#/keys/")) location.replace("#/keys");
    return `Key ${shorten(readable(key))} ${deleted ? "deleted" : "was already deleted"}.`;
  },
});

/** @param {string} ID @param {Lease | undefined} lease with its keys, unless the user may write all keys */
const revoke = (ID, lease) => lease && (lease.keys ?? []).every(mayWrite) && action({
  label: "Revoke",
  question: `Revoke lease ${leaseName(ID)}?`,
  effect: "All keys attached to the lease are deleted, and any lock that uses the lease is released.",
  destroys: true,
  async run() {
    await call("/v3/lease/revoke", { ID });
    if (location.hash.startsWith("#/leases/")) location.replace("#/leases");
    return `Lease ${leaseName(ID)} revoked.`;
  },
});

/**
 * A page of the keys that the user may read, and whether more follow.
 * @param {string} prefix @param {Item | undefined} last @returns {Promise<[Item[], boolean]>}
 */
async function readKeys(prefix, last) {
  const range = under(keyOf(prefix));
  const page = { keys_only: true, limit: PAGE_ITEMS };
  if (!mayReadSome(range)) return [[], false];

  // Only etcd's call tells the leases, but it needs the right to the whole range.
  if (may("read", range)) {
    const reply = await call("/v3/kv/range", { ...toEtcd(last ? { ...range, start: `${atob(last.key)}\0` } : range), ...page });
    return [reply.kvs ?? [], reply.more ?? false];
  }

  const reply = await call("/v1/key-value-store/list", { prefix: btoa(keyOf(prefix)), after: last?.key, ...page });
  return [reply.items, reply.more];
}

/** @returns {View} */
export function keysView() {
  /** @type {Item[]} */
  let items = [];
  let prefix = "";
  let extent = new Extent();
  /** @type {Table<Item>} */
  const table = new Table({
    title: "Stored",
    none: "No keys.",
    key: (item) => item.key,
    text: (item) => readable(item.key),
    columns: [
      { title: "Key", kind: "text", cell: (item) => keyLink(item.key), order: (item) => atob(item.key) },
      { title: "Version", kind: "number", cell: (item) => number(item.version), order: (item) => Number(item.version) },
      { title: "Revision", kind: "number", cell: (item) => number(item.mod_revision), order: (item) => Number(item.mod_revision) },
      { title: "Lease", optional: true, cell: (item) => leaseLink(item.lease) },
      { title: "Action", kind: "actions", cell: (item) => deleteKey(item.key) },
    ],
  });
  return {
    async load() {
      if (prefix !== parameter("prefix")) {
        prefix = parameter("prefix");
        extent = new Extent();
        table.rewind();
      }
      items = await extent.read((/** @type {Item | undefined} */ last) => readKeys(prefix, last));
    },
    head: () => heading("Keys", search("Prefix, such as /registry/", "prefix"), search("Search these keys")),
    body: () => [
      table.draw(items, !may("read", under(keyOf(prefix))) && badge("quiet", "filtered by your permissions"), extent.draw(items.length)),
    ],
  };
}

/** @param {string} key in base64 @returns {View} */
export function keyView(key) {
  const name = readable(key);
  /** @type {Item} */
  let item;
  let value = "";
  /** @param {boolean} keys_only @returns {Promise<Item>} */
  async function read(keys_only) {
    const { kvs } = await call("/v3/kv/range", { key, keys_only });
    if (!kvs) throw new Failure(Code.NOT_FOUND, "There is no such key.");
    return kvs[0];
  }
  return {
    async load() {
      if (item && item.mod_revision === (await read(true)).mod_revision) return;
      item = await read(false);
      value = readable(item.value ?? "", true);
    },
    head: () => heading(`Key ${name}`, item && deleteKey(key)),
    body: () => [
      facts({
        Size: size(atob(item.value ?? "").length),
        Version: number(item.version),
        Created: `at revision ${number(item.create_revision)}`,
        Modified: `at revision ${number(item.mod_revision)}`,
        Lease: leaseLink(item.lease),
      }),
      panel("Value", [value.length > VALUE_SHOWN_CHARACTERS && h("span", { class: "quiet" }, "Truncated for display.")],
        value ? h("pre", { tabindex: 0 }, value.slice(0, VALUE_SHOWN_CHARACTERS)) : empty("The value is empty.")),
    ],
  };
}

/** @returns {View} */
export function leasesView() {
  /** @type {{ID: string}[]} */
  let leases = [];
  /** Of those on the page, which is short because each takes a call. @type {Map<string, Lease>} */
  let times = new Map();
  /** @type {Table<{ID: string}>} */
  const table = new Table({
    title: "Granted",
    none: "No leases.",
    pageRows: 15,
    key: ({ ID }) => ID,
    text: ({ ID }) => `${leaseName(ID)} ${ID}`,
    columns: [
      { title: "Lease", cell: ({ ID }) => leaseLink(ID) },
      { title: "Time left", cell: ({ ID }) => (times.has(ID) ? timeLeft(times.get(ID) ?? {}) : "…") },
      { title: "Action", kind: "actions", cell: ({ ID }) => revoke(ID, times.get(ID)) },
    ],
  });
  return {
    async load() {
      leases = (await call("/v3/lease/leases")).leases ?? [];
      leases.sort((a, b) => a.ID.length - b.ID.length || (a.ID < b.ID ? -1 : 1));
      table.select(leases);
      const keys = !may("write", under(""));
      const replies = await Promise.all(table.shown.map(({ ID }) => call("/v3/lease/timetolive", { ID, keys })));
      times = new Map(replies.map((reply) => [reply.ID, reply]));
    },
    head: () => heading("Leases", search("Search leases")),
    body: () => [table.draw(leases)],
  };
}

/** @param {string} ID @returns {View} */
export function leaseView(ID) {
  const name = leaseName(ID);
  /** @type {Lease} */
  let lease;
  /** @type {Table<string>} */
  const table = new Table({
    title: "Keys",
    none: "No keys are attached to this lease.",
    key: (key) => key,
    text: readable,
    columns: [{ title: "Key", kind: "text", cell: keyLink }],
  });
  return {
    async load() {
      const reply = await call("/v3/lease/timetolive", { ID, keys: true });
      if (Number(reply.TTL) < 0) throw new Failure(Code.NOT_FOUND, "The lease has expired, was revoked, or never existed.");
      lease = reply;
    },
    head: () => heading(`Lease ${name}`, search("Search attached keys"), revoke(ID, lease)),
    body: () => [facts({ "Time left": timeLeft(lease), "Decimal id": ID }), table.draw(lease.keys ?? [])],
  };
}

/** @returns {View} */
export function watchesView() {
  /** @type {Table<Master>} */
  const table = new Table({
    title: "Watches per master",
    none: "This master has no member list yet.",
    key: ({ member }) => member.id,
    text: ({ member }) => `master ${member.id} ${member.client_address}`,
    columns: [
      { title: "Master", cell: ({ member }) => member.id },
      { title: "Address", cell: ({ member }) => member.client_address },
      { title: "Watches", kind: "number", cell: (master) => (master.status ? number(master.watches) : badge("bad", "unreachable")) },
      { title: "Streams", kind: "number", cell: (master) => master.status && number(master.watch_streams) },
    ],
  });
  return { head: () => heading("Watches", search("Search masters")), body: () => [table.draw(overview.masters)] };
}
