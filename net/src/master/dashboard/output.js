// What an attempt of a task has written.
/* eslint-disable no-control-regex -- the codes of a terminal are control characters */

import { Failure, bytesOf, stream } from "./api.js";
import { hasEnded } from "./applied.js";
import { button, chooser, empty, h, panel, redraw, size, time } from "./dom.js";
/** @import { Attempt } from "./applied.js" */
/** @import { Task } from "./jobs.js" */

const OUTPUT_SHOWN_BYTES = 256 * 1024;
/** Output can only be read as a whole: the more there is, the less often. */
const OUTPUT_BYTES_PER_MS = 100;
/** A terminal's codes: for colors and the cursor, for titles and links, and the short ones. */
const ESCAPES = /\x1b(\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(\x07|\x1b\\)|[ -/]*[0-~])/g;

/** Text without a terminal's codes. Of a line that is written again and again, as a progress bar is, the last stays. @param {string} text */
function plain(text) {
  const lines = text.replace(/\x1b\[[01]?G/g, "\r").replace(ESCAPES, "").replace(/[^\n\x08]?\x08/g, "").split("\n");
  return lines.map((line) => line.split("\r").filter(Boolean).at(-1) ?? "").join("\n");
}

/** The end of what one attempt wrote. */
export class Output {
  #text = "";
  #omitted = 0;
  #note = "Loading…";
  /** The attempt and its state when it was last read. */
  #version = "";
  #readAt = 0;
  #reading = false;
  /** All that its executor had at the last read. */
  #whole = new Blob();
  /** @type {Attempt[]} */
  #earlier = [];

  /** @param {string} id @param {number} task @param {string} epoch empty for the newest attempt */
  constructor(id, task, epoch) {
    this.id = id;
    this.task = task;
    this.epoch = epoch;
  }

  /** Reads it if there may be more, unless somebody has selected some of it. @param {Task | undefined} task */
  async update(task) {
    if (!task || task.epoch === "0") {
      this.#note = task ? "The task has not started." : "There is no such task.";
      return;
    }
    this.#earlier = task.attempts.filter(({ epoch }) => epoch !== task.epoch).reverse();

    const version = this.epoch || `${task.epoch} ${task.state}`;
    const selected = getSelection()?.type === "Range" && getSelection()?.anchorNode?.parentElement?.id === "output";
    if (this.#reading || selected || (version === this.#version && performance.now() < this.#readAt)) return;
    this.#reading = true;
    try {
      const bytes = await this.#read();
      this.#version = version;
      this.#readAt = this.epoch || task.executor === "0" || hasEnded(task) ? Infinity : performance.now() + bytes / OUTPUT_BYTES_PER_MS;
      this.#note = bytes ? "" : "The task has produced no output.";
    } catch (error) {
      this.#note = `The output cannot be read: ${Failure.of(error).message}`;
    }
    this.#reading = false;
    // The end stays in sight, unless the reader has scrolled away from it.
    const box = document.getElementById("output");
    const follows = !box || box.scrollHeight - box.scrollTop - box.clientHeight < 2;
    redraw();
    const grown = document.getElementById("output");
    if (follows) grown?.scrollTo(0, grown.scrollHeight);
  }

  async #read() {
    const chunks = [];
    let dropped = 0;
    for await (const chunk of stream("/v1/jobs/logs", { id: this.id, task: this.task, epoch: this.epoch || "0" })) {
      chunks.push(bytesOf(chunk.data));
      dropped += Number(chunk.dropped_bytes);
    }
    const all = new Blob(chunks);
    const end = all.slice(-OUTPUT_SHOWN_BYTES);
    this.#whole = all;
    this.#text = plain(await end.text());
    this.#omitted = dropped + all.size - end.size;
    return all.size;
  }

  #download() {
    const link = document.createElement("a");
    link.href = URL.createObjectURL(this.#whole);
    link.download = `${this.id}-${this.task}${this.epoch && `-${this.epoch}`}.log`;
    link.click();
    URL.revokeObjectURL(link.href);
  }

  #attempts() {
    const earlier = this.#earlier.map(({ epoch, placed_wall_ms, end }) => [epoch, `${time(placed_wall_ms)}: ${end.slice(0, 40)}`]);
    // A task remembers only its last attempts, and the chosen one may have become too old.
    if (this.epoch && !earlier.some(([epoch]) => epoch === this.epoch)) earlier.push([this.epoch, `Epoch ${this.epoch}`]);
    return earlier.length > 0 && chooser("Attempt", "attempt", [["", "Latest attempt"], ...earlier]);
  }

  draw() {
    const omitted = this.#omitted > 0 && h("span", { class: "quiet" }, `The first ${size(this.#omitted)} are not shown.`);
    const text = this.#text && h("pre", { id: "output", tabindex: 0 }, this.#text);
    const download = this.#whole.size > 0 && button("Download", () => this.#download());
    return panel(`Output of task ${this.task}`, [omitted, this.#attempts(), download], this.#note && empty(this.#note), text);
  }
}
