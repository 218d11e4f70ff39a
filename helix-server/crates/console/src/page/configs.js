// The settings of a topic, a group or nodes, and changes of them.

/** @import { Config, Resource } from "./answers.js" */
/** @import { Page } from "./page.js" */
/** @import { Column } from "./widgets/tables.js" */

import { breakable, h, marked, replace, show } from "./widgets/dom.js";
import { choices, confirm, dialog, field, notice } from "./widgets/forms.js";
import { card, table } from "./widgets/tables.js";

const SECONDS = 10;
/** @type {[RegExp, string][]} */
const WARNINGS = [
  [
    /^(log\.(cleaner\.)?)?(retention\.|cleanup\.policy|delete\.retention\.|min\.compaction\.)/,
    "This can permanently delete messages.",
  ],
  [
    /^remote\.(storage\.enable|log\.delete\.on\.disable)$/,
    "With remote.storage.enable=false and remote.log.delete.on.disable=true, the messages that only the " +
      "object store has are permanently deleted.",
  ],
  [
    /^helix\.replicate\.via\.store/,
    "While this is true, each write takes hundreds of milliseconds, and producers need larger batches " +
      "(batch.size=1000000, linger.ms=100). Below about 4 MB/s in the cluster, it saves no money.",
  ],
  [
    /^min\.insync\.replicas$/,
    "Writes with acks=all fail while a partition has fewer in-sync replicas. Keep it below the number of replicas.",
  ],
  [/^max\.connections/, "A low limit locks clients out. Each client needs a connection to each node."],
  [/^helix\.authorizer\./, "This changes whether ACLs are enforced."],
  [/^helix\.(standby\.of|restored\.from)/, "Mirrors and restores set this themselves, and rely on it."],
];

/** @param {Resource} of */
function owner(of) {
  if ("node" in of) return of.node === null ? "all nodes" : `node ${of.node}`;
  return "topic" in of ? of.topic : `group ${of.group}`;
}

/**
 * A bare number gets the unit at the end of the setting's name.
 * @param {string} name
 * @param {string | null} value
 */
function spelled(name, value) {
  const unit = /\.(ms|bytes)$/.exec(name)?.[1];
  if (!unit || !/^\d+$/.test(value ?? "")) return value || "empty";
  return value === "1" && unit === "bytes" ? "1 byte" : `${value} ${unit}`;
}

/** @param {Config} config */
const text = (config) => config.with_unit ?? config.value ?? config.inherited ?? "not set";

/** The value in force, before the name of the setting that provides it. @param {Config} config */
function valueInForce(config) {
  const [, source, value] = (config.value === null && /^([^=]+)=(.*)$/s.exec(config.inherited ?? "")) || [];
  return source ? `${value} (set by ${source})` : spelled(config.name, text(config));
}

/** Without Markdown. @param {Config} config */
const meaning = (config) => config.about.replaceAll("`", "").replace(/\[([^\]]*)\]\([^)]*\)/g, "$1");

/**
 * @param {Page} page
 * @param {Resource} of
 * @param {Config} config
 * @param {string | null} wanted
 */
async function confirmChange(page, of, config, wanted) {
  const { name } = config;
  const question = { of, configs: { [name]: wanted } };
  const [stored] = await page.ask("alter-settings", { ...question, preview: true });
  const plain = spelled(name, stored);
  const inherited = `the inherited value${config.inherited ? ` (${config.inherited})` : ""}`;
  const next = wanted === null ? inherited : stored === wanted ? plain : `${wanted} (${plain})`;
  const preview = [
    h("p", null, `${name} of ${owner(of)} will change from ${valueInForce(config)} to ${next}.`),
    WARNINGS.map(([names, warning]) => names.test(name) && h("p", { class: "warning" }, warning)),
  ];
  return confirm("Change this setting?", preview, "Change", async () => {
    await page.ask("alter-settings", question);
    notice(`Changed ${name}.`);
  });
}

/**
 * @param {Page} page
 * @param {Resource} of
 * @param {Config[]} all
 * @param {string} chosen
 */
export function changeSetting(page, of, all, chosen) {
  const configs = all.filter((config) => !config.is_read_only);
  const [value, about] = [h("input", { name: "value", placeholder: "inherit" }), h("p", { class: "soft" })];
  const names = choices(
    { change: () => choose() },
    configs.map((config) => [config.name]),
  );
  const current = () => configs[names.selectedIndex];
  const choose = () => {
    value.value = current().is_own ? text(current()) : "";
    show(about, `${meaning(current())} Now: ${text(current()) || "empty"}.`);
  };
  names.value = chosen;
  choose();
  const hint = h("p", { class: "soft" }, "Durations and sizes can have units, such as 7d or 1GiB.");
  const fields = [field("Setting", names), about, field("New value", value), hint];
  return dialog("Change a setting", fields, "Preview", (given) =>
    confirmChange(page, of, current(), given.value.trim() || null),
  );
}

/**
 * @param {Config[]} rows
 * @param {string} empty
 * @param {((name: string) => unknown) | null} change
 */
export function settingList(rows, empty, change) {
  /** @type {Column<Config>[]} */
  const columns = [
    { title: "Setting", kind: "head", cell: (row) => breakable(row.name) },
    { title: "Value", kind: "value", cell: (row) => h("span", { title: row.value }, text(row)) },
    { title: "Source", kind: "minor", cell: (row) => row.source },
    { title: "Meaning", kind: "minor", cell: meaning },
  ];
  if (change) {
    const edit = (/** @type {Config} */ { name, is_read_only: isReadOnly }) =>
      isReadOnly
        ? marked("soft", "read-only")
        : h(
            "button",
            { class: "plain", "aria-label": `Change ${name}`, click: () => change(name) },
            "Change",
          );
    columns.push({ title: "", kind: "actions", cell: edit });
  }
  return table("Configuration", columns, rows, { key: (row) => row.name, empty });
}

/**
 * @param {HTMLElement} main
 * @param {Page} page
 * @param {Resource} of
 * @param {string} explanation
 */
function settings(main, page, of, explanation) {
  /** @type {Config[] | null} */
  let all = null;
  const [list, filter] = [card("settings"), h("input", { type: "search", input: () => draw() })];
  const change = (/** @type {string} */ name) => all && changeSetting(page, of, all, name).then(refresh);
  const draw = () => {
    const rows = all?.filter((config) => config.name.includes(filter.value.trim().toLowerCase()));
    if (rows) show(list, settingList(rows, "No setting matches the filter.", page.mayChange ? change : null));
  };
  /** @type {() => void} */
  const refresh = page.watch(
    SECONDS,
    "settings",
    () => of,
    (now) => {
      all = now.sort((a, b) => Number(b.is_own) - Number(a.is_own) || a.name.localeCompare(b.name));
      draw();
    },
  );
  const tools = h("div", { class: "tools" }, field("Filter by name", filter));
  replace(
    main,
    h("h1", null, `Settings of ${owner(of)}`),
    h("p", { class: "soft" }, explanation),
    tools,
    list,
  );
}

const OF_ALL_NODES =
  "The cluster-wide defaults of dynamic broker configurations. A node's own value overrides them. " +
  "Static values are those of the node that serves this page.";
const OF_ONE_NODE =
  "The broker configuration in force. To change a read-only setting, edit the node's file and restart it.";
const OF_GROUP =
  "They apply to share groups and to group.protocol=consumer, and can be set before the first member joins.";

/** @type {(main: HTMLElement, page: Page, node: string) => void} */
export const nodeSettings = (main, page, node) =>
  node === "all"
    ? settings(main, page, { node: null }, OF_ALL_NODES)
    : settings(main, page, { node: Number(node) }, OF_ONE_NODE);

/** @type {(main: HTMLElement, page: Page, group: string) => void} */
export const groupSettings = (main, page, group) => settings(main, page, { group }, OF_GROUP);
