// Reads the JobExtension of job_extension.proto, which a specification carries in protobuf's encoding as the last of its files.

import { bytesOf } from "./api.js";
/** @import { Job } from "./jobs.js" */

const VARINT = 0;
const DELIMITED = 2;

/** The fields of one message, by their numbers. */
class Message {
  /** @type {Map<number, number>} */
  #numbers = new Map();
  /** @type {{field: number, bytes: Uint8Array}[]} */
  #parts = [];

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    let at = 0;
    const varint = () => {
      let value = 0;
      for (let weight = 1; at < bytes.length; weight *= 128) {
        value += (bytes[at] & 127) * weight;
        if (bytes[at++] < 128) break;
      }
      return value;
    };

    while (at < bytes.length) {
      const tag = varint();
      const value = varint();
      if ((tag & 7) === VARINT) this.#numbers.set(tag >>> 3, value);
      else if ((tag & 7) === DELIMITED) this.#parts.push({ field: tag >>> 3, bytes: bytes.subarray(at, (at += value)) });
      else throw new Error(`field ${tag >>> 3} of a job's extension has the unknown wire type ${tag & 7}`);
    }
  }

  /** @param {number} field */
  number(field) {
    return this.#numbers.get(field) ?? 0;
  }

  /** @param {number} field */
  text(field) {
    return new TextDecoder().decode(this.#parts.findLast((part) => part.field === field)?.bytes);
  }

  /** @param {number} field @returns {Message[]} */
  messages(field) {
    return this.#parts.filter((part) => part.field === field).map((part) => new Message(part.bytes));
  }
}

const EMPTY = new Message(new Uint8Array());

/** What the dashboard uses of a job's extension. A job without one has the defaults. @param {Job} job */
export function extensionOf(job) {
  const file = job.specification.options?.files.at(-1);
  const extension = file?.path === "/extension" ? new Message(bytesOf(file.content)) : EMPTY;

  return {
    publishedKeys: extension.messages(3).map((rule) => rule.text(2)),
    timeLimitMs: extension.number(6),
    taskTimeLimitMs: extension.number(7),
    image: extension.messages(8).at(-1)?.text(1) ?? "",
    isSystem: extension.number(9) !== 0,
  };
}
