// Topics with partitions and configurations.

import { alarms } from "./alarms.js";
import { choices, dialog, field, h, pager, show, table } from "./dom.js";
import { bytes, count, plural, time } from "./format.js";

const SECONDS = 10;
export const link = (topic, ...parts) => `#/${["topics", topic, ...parts].map(encodeURIComponent).join("/")}`;

function state(row) {
  if (row.without_leader > 0)
    return h("span", { class: "error" }, `${plural(row.without_leader, "partition")} without a leader`);
  if (row.lacking_replicas > 0)
    return h("span", { class: "warning" }, `${plural(row.lacking_replicas, "partition")} lack replicas`);
  return h("span", { class: "good" }, "healthy");
}

/** What this node knows of a topic whose other partitions are on other nodes. */
const known = (row, text) => (row.elsewhere > 0 ? `at least ${text}` : text);

/** The same for messages, which are counted by offsets: compaction and markers leave some empty. */
const counted = (row, text) =>
  row.has_gaps ? `${row.elsewhere > 0 ? "here " : ""}at most ${text}` : known(row, text);

const COLUMNS = [
  { title: "Topic", head: true, cell: (row) => h("a", { href: link(row.name) }, row.name) },
  { title: "State", cell: state },
  { title: "Partitions", number: true, cell: (row) => count(row.partitions) },
  { title: "Replicas", number: true, cell: (row) => count(row.replicas) },
  { title: "Messages", number: true, cell: (row) => counted(row, count(row.records)) },
  {
    title: "Size of a replica",
    number: true,
    cell: (row) => (row.bytes === null ? "" : known(row, bytes(row.bytes))),
  },
];

/** A list with a filter and pages. `ask` returns the list for a question. */
export function searchable(page, label, ask, render) {
  const wanted = { filter: "", page: 0 };
  const rows = h("div", { class: "card", id: "rows" });
  const refresh = page.every(SECONDS, async () => {
    const list = await ask({ ...wanted });
    wanted.page = list.page;
    const turn = (number) => {
      wanted.page = number;
      refresh();
    };
    show(rows, render(list), pager(list, turn));
  });
  const filter = h("input", {
    type: "search",
    name: "filter",
    input: (event) => {
      [wanted.filter, wanted.page] = [event.target.value, 0];
      refresh();
    },
  });
  return { tools: [field(label, filter)], rows, refresh };
}

function create(refresh, page) {
  const fields = [
    field("Name", h("input", { name: "topic", required: true, pattern: "[A-Za-z0-9._\\-]+" })),
    field(
      "Partitions (empty: the cluster's default)",
      h("input", { name: "partitions", type: "number", min: 1 }),
    ),
    field(
      "Replicas (empty: the cluster's default)",
      h("input", { name: "replicas", type: "number", min: 1 }),
    ),
  ];
  dialog("Create a topic", fields, "Create", async (values) => {
    const number = (text) => (text === "" ? -1 : Number(text));
    await page.ask("create-topic", {
      topic: values.topic,
      partitions: number(values.partitions),
      replicas: number(values.replicas),
    });
    refresh();
  });
}

export function topics(main, page) {
  const render = (list) =>
    table("Topics", COLUMNS, list.rows, "There is no such topic, or you may not see it.");
  const list = searchable(page, "Filter by name", (wanted) => page.ask("topics", wanted), render);
  const add =
    page.welcome.may_change &&
    h(
      "button",
      { type: "button", name: "create", click: () => create(list.refresh, page) },
      "Create a topic",
    );
  show(main, h("h1", null, "Topics"), h("div", { class: "tools" }, list.tools, add), list.rows);
}

const NODES = (nodes) => nodes.join(", ");
const PARTITIONS = [
  { title: "Partition", head: true, cell: (row) => row.partition },
  { title: "Leader", cell: (row) => row.leader ?? h("span", { class: "error" }, "none") },
  { title: "Replicas", cell: (row) => NODES(row.replicas) },
  {
    title: "In sync",
    cell: (row) =>
      row.in_sync.length < row.replicas.length
        ? h("span", { class: "warning" }, `only ${NODES(row.in_sync) || "none"}`)
        : NODES(row.in_sync),
  },
  { title: "First offset", number: true, cell: (row) => count(row.oldest) },
  { title: "Next offset", number: true, cell: (row) => count(row.newest) },
  { title: "Size", number: true, cell: (row) => (row.bytes === null ? "" : bytes(row.bytes)) },
];

const COMPACTION = [
  { title: "Partition", head: true, cell: (row) => row.partition },
  { title: "Dirty", number: true, cell: (row) => `${count(100 * row.compaction.dirty_ratio)} %` },
  {
    title: "Last pass",
    cell: (row) => (row.compaction.last_pass_ms === null ? "none" : time(row.compaction.last_pass_ms)),
  },
  { title: "Freed since the start", number: true, cell: (row) => bytes(row.compaction.freed_bytes) },
  {
    title: "State",
    cell: ({ compaction }) => h("span", compaction.state === "failed" ? { class: "error" } : null, compaction.reason),
  },
];

/** Each replica compacts on its own, so this is only what the node of the console does. */
function compaction(rows) {
  const here = rows.filter((row) => row.compaction !== null);
  if (here.length === 0) return [];
  return [h("h2", null, "Compaction on this node"), h("div", { class: "card" }, table("Compaction", COMPACTION, here))];
}

const CONFIGS = [
  { title: "Name", head: true, cell: (row) => row.name },
  { title: "Value", cell: (row) => row.value ?? "" },
  { title: "Set for", cell: (row) => (row.is_own ? "this topic" : "the cluster") },
  { title: "Meaning", cell: (row) => row.about },
];

function remove(name, page) {
  const typed = h("input", { name: "topic", required: true, autocomplete: "off" });
  const fields = [
    h("p", null, `All messages of ${name} will be lost.`),
    field("Type the name of the topic", typed),
  ];
  dialog(
    "Delete the topic",
    fields,
    "Delete",
    async (values) => {
      if (values.topic !== name) throw new Error("This is another name.");
      await page.ask("delete-topic", { topic: name });
      location.hash = "#/topics";
    },
    true,
  );
}

export function topic(main, page, name) {
  let number = 0;
  const [warnings, warn] = alarms();
  const compacted = h("div", { id: "compaction" });
  const [partitions, configs, summary] = [
    h("div", { class: "card" }),
    h("div", { class: "card" }),
    h("p", { class: "soft" }),
  ];
  const only = choices({ name: "configs", change: () => refresh() }, [
    ["own", "Set for this topic"],
    ["all", "All"],
  ]);
  const refresh = page.every(SECONDS, async () => {
    const now = await page.ask("topic", { topic: name, page: number });
    const turn = (next) => {
      number = next;
      refresh();
    };
    show(
      summary,
      state(now),
      `, ${plural(now.partitions, "partition")}, ${counted(now, plural(now.records, "message"))}`,
    );
    warn(now.alarms);
    show(partitions, table("Partitions", PARTITIONS, now.list.rows), pager(now.list, turn));
    show(compacted, compaction(now.list.rows));
    const shown = now.configs.filter((config) => config.is_own || only.value === "all");
    show(configs, table("Configuration", CONFIGS, shown, "The topic has no configuration of its own."));
  });
  const drop =
    page.welcome.may_change &&
    h("button", { type: "button", class: "danger", click: () => remove(name, page) }, "Delete the topic");
  show(
    main,
    h("p", { class: "path" }, h("a", { href: "#/topics" }, "Topics")),
    h("h1", null, name),
    summary,
    warnings,
    h("div", { class: "tools" }, h("a", { class: "button", href: link(name, "messages") }, "Messages"), drop),
    h("h2", null, "Partitions"),
    partitions,
    compacted,
    h("h2", null, "Configuration"),
    h("div", { class: "tools" }, field("Show", only)),
    configs,
  );
}
