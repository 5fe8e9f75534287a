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
