// ESLint's recommended rules, for all JavaScript of the checkout. `cargo xtask lint` runs it in the root.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  {
    ignores: [
      "target*/",
      "fuzz/target/",
      "repro/",
      // Files that are older than this check. New ones do not join the list.
      "sim/src/reports/timeline/{data,draw,layout,main,marks,panel}.js",
      "net/src/master/dashboard/{api,cluster,dom,executors,jobs,keys,main,segments,table}.js",
    ],
  },
  js.configs.recommended,
  { files: ["**/*.js"], languageOptions: { globals: globals.browser } },
];
