// Amounts of resources, as people write them.

import { number, size } from "./dom.js";

/** @typedef {{name: string, amount: string}} Amount processors are counted in thousandths, and memory in bytes */

/** The amount without its name. @param {Amount} amount */
export function quantity({ name, amount }) {
  if (name === "cpu") return String(Number(amount) / 1000);
  return name === "memory" ? size(amount) : number(amount);
}

/** Such as "cpu 0.5, memory 512 MiB". @param {Amount[]} amounts */
export const amountsText = (amounts) => amounts.map((amount) => `${amount.name} ${quantity(amount)}`).join(", ");

/**
 * @typedef {{cpu: string, memory_bytes: string}} Usage
 * @typedef {{attempt: {job: string, number: number}, used?: Usage, asked?: Usage}} TaskUsage
 */

/** Such as "cpu 0.2 of 0.5, memory 80 MiB". @param {{used?: Usage, asked?: Usage} | undefined} usage */
export function usageText({ used, asked } = {}) {
  /** @param {string} name @param {string} amount @param {string} wanted */
  const part = (name, amount, wanted = "0") =>
    `${name} ${quantity({ name, amount })}${wanted === "0" ? "" : ` of ${quantity({ name, amount: wanted })}`}`;
  return used ? `${part("cpu", used.cpu, asked?.cpu)}, ${part("memory", used.memory_bytes, asked?.memory_bytes)}` : "";
}
