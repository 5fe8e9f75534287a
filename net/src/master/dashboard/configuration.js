// The settings that the users' programs share, as `quorate config` has them.

import { call } from "./api.js";
import { action, code, h, heading, search } from "./dom.js";
import { area, may } from "./rights.js";
import { Table } from "./table.js";
/** @import { View } from "./dom.js" */

/** @typedef {{key: string, value: string, from_file: boolean}} Setting */

/** @param {Setting} setting */
const deleteSetting = ({ key }) => may("write", area("configuration")) && action({
  label: "Delete",
  question: `Delete setting ${key}?`,
  effect: "Clients that watch the configuration are notified.",
  destroys: true,
  async run() {
    const { deleted } = await call("/v1/configuration/configure", { delete_keys: [key] });
    return `Setting ${key} ${deleted ? "deleted" : "was already deleted"}.`;
  },
});

/** @returns {View} */
export function configurationView() {
  /** @type {Setting[]} */
  let settings = [];

  /** @type {Table<Setting>} */
  const table = new Table({
    title: "Settings",
    none: "No settings. Set one with “quorate config set”.",
    key: (setting) => setting.key,
    text: (setting) => `${setting.key} ${setting.value}`,
    columns: [
      { title: "Setting", kind: "text", cell: (setting) => code(setting.key) },
      { title: "Value", kind: "text", cell: (setting) => h("code", { class: "value" }, setting.value) },
      { title: "Set by", cell: (setting) => (setting.from_file ? "a file" : "an operator") },
      { title: "Action", kind: "actions", cell: deleteSetting },
    ],
  });

  return {
    async load() {
      ({ settings } = await call("/v1/configuration/get", { prefixes: ["/"] }));
    },
    head: () => heading("Shared configuration", search("Search setting, value")),
    body: () => [table.draw(settings)],
  };
}
