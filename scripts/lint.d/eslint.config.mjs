// ESLint's recommended rules. The broker serves its JavaScript to browsers; Node.js runs all the rest.

import js from "@eslint/js";
import globals from "globals";

const served = ["helix-server/crates/console/src/page/**/*.{js,mjs}"];

export default [
  js.configs.recommended,
  { files: served, languageOptions: { globals: globals.browser } },
  { ignores: served, languageOptions: { globals: globals.node } },
];
