// The first page: what is wrong, and the masters.

import { call } from "./api.js";
import { action, badge, count, duration, gauge, h, heading, number, search, size, time, word } from "./dom.js";
import { findingsPanel } from "./findings.js";
import { capacityPanel, charts, lastBackup } from "./load.js";
import { area, may } from "./rights.js";
import { Table } from "./table.js";
/** @import { Tone, View } from "./dom.js" */

/**
 * @typedef {{role: string, term: string, leader: string, commit_index: string, applied_index: string, feature_level: number,
 *   program_level: number, executors: number, jobs: number, keys: string, alarms: string[], version: string,
 *   work?: {uptime_us: string}}} Status
 * @typedef {{member: {id: string, client_address: string, part: string}, error: string, status?: Status, disk_used_bytes: string,
 *   disk_free_bytes: string, disk_quota_bytes: string, watches: string, watch_streams: string, certificate_ends_ms: string}} Master
 */

const CATCH_UP_MS = 900;
/** The thresholds of the finding `disk`. */
const QUOTA_WARNING_SHARE = 0.8;
const DISK_WARNING_BYTES = 2 * 1024 ** 3;

/** The last answer. @type {{node: string, masters: Master[], user: string}} */
export let overview = { node: "", masters: [], user: "" };
/** What was committed a while ago. Masters report at different moments, so only one that still lacks this is behind. */
let committedBefore = 0;
let sample = { committed: 0, at: -Infinity };

export async function loadOverview() {
  const due = performance.now() - sample.at >= CATCH_UP_MS;
  overview = await call("/v1/overview/get");
  if (!due) return;
  committedBefore = sample.committed;
  sample = { committed: committed(), at: performance.now() };
}

const statuses = () => overview.masters.flatMap(({ status }) => status ?? []);
const committed = () => Math.max(0, ...statuses().map((status) => Number(status.commit_index)));

/** The leader of the newest term: a deposed one may not know yet. */
function leader() {
  const term = Math.max(...statuses().map((status) => Number(status.term)));
  return statuses().find((status) => Number(status.term) === term && status.leader !== "0")?.leader;
}

/** Whether there is a leader, and its program knows a feature level. @param {number} level */
export const leaderKnows = (level) => overview.masters.some(({ member, status }) => member.id === leader() && status && status.program_level >= level);

/** How many entries it is behind. @param {Master} master */
function lag({ status }) {
  return status && Number(status.applied_index) < committedBefore ? Math.max(0, committed() - Number(status.applied_index)) : 0;
}

/** @param {Master} master */
function standing(master) {
  if (lag(master)) return badge("warn", `${number(lag(master))} behind`);
  return leader() ? "up to date" : "unknown";
}

/** Each text once, with the masters that report it. */
function alarms() {
  const texts = new Set(statuses().flatMap((status) => status.alarms));
  return [...texts].map((text) => {
    const ids = overview.masters.filter(({ status }) => status?.alarms.includes(text)).map(({ member }) => member.id);
    return { text, by: `${ids.length > 1 ? "masters" : "master"} ${ids.join(", ")}` };
  });
}

/** @param {Master} master */
function disk(master) {
  const [used, free, quota] = [master.disk_used_bytes, master.disk_free_bytes, master.disk_quota_bytes].map(Number);
  if (!used) return null;
  return {
    share: used / Math.min(quota || Infinity, used + free),
    text: `${size(used)}${quota ? ` of ${size(quota)}` : ""} used, ${size(free)} free`,
    short: (free > 0 && free < DISK_WARNING_BYTES) || (quota > 0 && used >= quota * QUOTA_WARNING_SHARE),
  };
}

/** @param {Master} master @returns {[Tone, string]} */
function role({ member, status }) {
  if (!status) return ["bad", "unreachable"];
  if (status.role === "ROLE_NO_VOTE") return ["bad", "no vote"];
  if (status.role === "ROLE_LEADER") return member.id === leader() ? ["good", "leader"] : ["warn", "stale leader"];
  if (status.role !== "ROLE_FOLLOWER") return ["warn", "candidate"];
  return ["quiet", member.part === "MEMBER_PART_VOTER" ? "follower" : word(member.part)];
}

/** @param {Master} master */
function transfer(master) {
  const [from, to] = [leader(), master.member.id];
  return from && role(master)[1] === "follower" && may("write", area("members")) && action({
    label: "Make leader",
    question: `Make master ${to} the leader?`,
    effect: `Master ${from} transfers its leadership. Writes wait until the transfer completes.`,
    run: async () => `Master ${(await call("/v1/cluster/transfer-leader", { from, to })).leader} is now the leader.`,
  });
}

const disarm = () => may("write", area("members")) && action({
  label: "Disarm",
  question: "Disarm all alarms?",
  effect: "Fix the causes first, or the alarms will be raised again.",
  async run() {
    const taken = (await call("/v1/cluster/disarm-alarm")).alarms.length;
    return taken ? `Disarmed ${count(taken, "alarm")}.` : "Nothing was disarmed. These alarms clear when their causes are fixed.";
  },
});

function figures() {
  const newest = statuses().sort((a, b) => Number(b.applied_index) - Number(a.applied_index)).at(0);
  const [here, all] = [statuses().length, overview.masters.length];
  /** @param {string} name @param {string} value */
  const figure = (name, value, bad = false) => h("div", { class: bad && "bad" }, h("dt", {}, name), h("dd", {}, value));
  return h("dl", { class: "figures" },
    figure("Leader", leader() ? `Master ${leader()}` : "None", !leader()),
    figure("Masters up", `${here} of ${all}`, here < all),
    figure("Executors", number(newest?.executors ?? "?")),
    figure("Jobs", number(newest?.jobs ?? "?")),
    figure("Keys", number(newest?.keys ?? "?")),
    figure("Last backup", lastBackup()),
    figure("Feature level", number(newest?.feature_level ?? "?")));
}

/** @returns {View} */
export function clusterView() {
  const key = (/** @type {Master} */ master) => master.member.id;
  const text = (/** @type {Master} */ master) => `master ${key(master)} ${master.member.client_address} ${role(master)[1]}`;
  const masters = new Table({
    title: "Masters",
    none: "This master has no member list yet.",
    key,
    text,
    columns: [
      { title: "Master", cell: ({ member }) => (member.id === overview.node ? `${member.id} (this master)` : member.id) },
      { title: "Role", cell: (master) => badge(...role(master)) },
      { title: "Address", cell: ({ member }) => member.client_address },
      { title: "Term", kind: "number", cell: ({ status }) => status && number(status.term) },
      { title: "Committed", kind: "number", cell: ({ status }) => status && number(status.commit_index) },
      { title: "Applied", kind: "number", cell: ({ status }) => status && number(status.applied_index) },
      { title: "Log", cell: (master) => master.status && standing(master) },
      { title: "Action", kind: "actions", cell: transfer },
    ],
  });
  const machines = new Table({
    title: "Versions and storage",
    none: "No master is responding.",
    key,
    text,
    columns: [
      { title: "Master", cell: key },
      { title: "Version", cell: ({ status }) => status?.version },
      {
        title: "Data directory",
        kind: "text",
        cell(master) {
          const space = disk(master);
          return space ? gauge(space.share, space.text, space.short ? "warn" : "busy") : "not measured yet";
        },
      },
      { title: "Uptime", cell: ({ status }) => status?.work && duration(Number(status.work.uptime_us) / 1000) },
      { title: "Certificate expiry", cell: (master) => time(master.certificate_ends_ms) || "no certificate" },
    ],
  });
  /** @type {Table<{text: string, by: string}>} */
  const raised = new Table({
    title: "Alarms",
    none: "No alarms.",
    key: (alarm) => alarm.text,
    text: (alarm) => `${alarm.text} ${alarm.by}`,
    columns: [
      { title: "Reported by", cell: (alarm) => alarm.by },
      { title: "Alarm", kind: "text", cell: (alarm) => alarm.text },
    ],
  });
  return {
    head: () => heading("Cluster", search("Search masters and alarms")),
    body: () => [
      findingsPanel(),
      figures(),
      charts(),
      capacityPanel(),
      masters.draw(overview.masters),
      raised.draw(alarms(), alarms().length > 0 && disarm()),
      machines.draw(overview.masters.filter(({ status }) => status)),
    ],
  };
}
