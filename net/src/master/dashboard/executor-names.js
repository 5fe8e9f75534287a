// The names of the executors that tasks know by their ids.

import { call, readMany } from "./api.js";
import { link } from "./dom.js";
import { area, may } from "./rights.js";

/** The page after this id is the last one, which has the executors that are away. */
const PAST_ALL = String(2n ** 63n);

/** An id never gets another name. Empty: the cluster has forgotten it. @type {Map<string, string>} */
const names = new Map([["0", ""]]);

/** @param {string[]} ids */
export async function learnNames(ids) {
  const unknown = [...new Set(ids)].filter((id) => !names.has(id));
  if (!may("read", area("executors"))) return;

  const replies = await readMany(unknown.map((executor) => ({ get_executor: { executor } })));
  unknown.forEach((id, place) => names.set(id, replies[place]?.get_executor.executor.name ?? ""));
  if (replies.every(Boolean)) return;

  const { page, lost } = await call("/v2/fleet/list", { after: PAST_ALL });
  for (const { executor, name } of [...page.drained, ...lost]) names.set(executor, name);
}

/** A link to an executor, or only its id if the user could not follow it. @param {string} id */
export const linkToExecutor = (id) => (may("read", area("executors")) && names.get(id) ? link("executors", id, names.get(id)) : id);
