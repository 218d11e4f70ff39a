// Consumer groups: members, offsets and lag.

import { alarms } from "./alarms.js";
import { choices, dialog, field, h, pager, show, table } from "./dom.js";
import { count, plural } from "./format.js";
import { tile } from "./graph.js";
import { link as topicLink, searchable } from "./topics.js";

const SECONDS = 5;
const MAX_POINTS = 120;
const link = (group) => `#/groups/${encodeURIComponent(group)}`;

const COLUMNS = [
  { title: "Group", head: true, cell: (row) => h("a", { href: link(row.group) }, row.group) },
  { title: "State", cell: (row) => row.state },
  { title: "Protocol", cell: (row) => row.protocol },
  { title: "Members", number: true, cell: (row) => count(row.members) },
  { title: "Lag", number: true, cell: (row) => (row.partitions === 0 ? "" : count(row.lag)) },
  { title: "Partitions", number: true, cell: (row) => count(row.partitions) },
  { title: "Coordinator", cell: (row) => `node ${row.coordinator}` },
];

export function groups(main, page) {
  const render = (list) => [
    table("Groups", COLUMNS, list.rows, "There is no such group, or you may not see it."),
    list.missing.length > 0 && h("p", { class: "empty" }, `Groups are missing: ${list.missing.join("; ")}.`),
  ];
  const list = searchable(page, "Filter by name", (wanted) => page.ask("groups", wanted), render);
  show(main, h("h1", null, "Consumer groups"), h("div", { class: "tools" }, list.tools), list.rows);
}

function partitions(assignment) {
  if (!assignment) return "unknown";
  const topics = Object.entries(assignment);
  return topics.length === 0
    ? "nothing"
    : topics.map(([topic, numbers]) => `${topic}: ${numbers.join(", ")}`).join("; ");
}

const MEMBERS = [
  { title: "Client", head: true, cell: (row) => row.client },
  { title: "Host", cell: (row) => row.host },
  { title: "Reads", cell: (row) => partitions(row.assignment) },
  { title: "Member id", cell: (row) => row.instance ?? row.id },
];

// The broker moves each member towards its target.
const ASSIGNED_MEMBERS = [
  ...MEMBERS.slice(0, -1),
  { title: "Target", cell: (row) => partitions(row.target) },
  { title: "Protocol", cell: (row) => row.protocol },
  ...MEMBERS.slice(-1),
];

const OFFSETS = [
  { title: "Topic", head: true, cell: (row) => h("a", { href: topicLink(row.topic) }, row.topic) },
  { title: "Partition", number: true, cell: (row) => row.partition },
  { title: "Next to read", number: true, cell: (row) => count(row.committed) },
  { title: "End", number: true, cell: (row) => count(row.newest) },
  { title: "Lag", number: true, cell: (row) => count(row.lag) },
];

function reset(name, topics, page, refresh) {
  const targets = [
    ["newest", "The end"],
    ["oldest", "The beginning"],
    ["offset", "An offset"],
    ["time", "A time"],
  ];
  const offset = field("Offset", h("input", { name: "offset", type: "number", min: 0, value: 0 }));
  const since = field("Time", h("input", { name: "time", type: "datetime-local", step: 1 }));
  const to = choices({ name: "to", change: () => arrange() }, targets);
  const arrange = () => {
    offset.hidden = to.value !== "offset";
    since.hidden = to.value !== "time";
  };
  arrange();
  const list = h(
    "datalist",
    { id: "topics" },
    topics.map((topic) => h("option", { value: topic })),
  );
  const topic = h("input", { name: "topic", required: true, list: "topics", value: topics[0] ?? "" });
  const fields = [
    h("p", null, "The group must have no members. It then continues from the new offsets."),
    list,
    field("Topic", topic),
    field("Partition (empty: all)", h("input", { name: "partition", type: "number", min: 0 })),
    field("Continue at", to),
    offset,
    since,
  ];
  dialog("Reset offsets", fields, "Reset", async (values) => {
    const millis = new Date(values.time).getTime();
    if (values.to === "time" && Number.isNaN(millis)) throw new Error("Choose a date and a time.");
    const target =
      { offset: { offset: Number(values.offset) }, time: { time: millis } }[values.to] ?? values.to;
    const partition = values.partition === "" ? null : Number(values.partition);
    await page.ask("reset-offsets", { group: name, topic: values.topic, partition, to: target });
    refresh();
  });
}

export function group(main, page, name) {
  let number = 0;
  let topics = [];
  let lags = [];
  const [warnings, warn] = alarms();
  const [members, offsets] = [h("div", { class: "card" }), h("div", { class: "card", id: "offsets" })];
  const [summary, graph] = [h("p", { class: "soft" }), h("div", { class: "tiles" })];
  const refresh = page.every(SECONDS, async () => {
    const now = await page.ask("group", { group: name, page: number });
    const turn = (next) => {
      number = next;
      refresh();
    };
    [topics, lags] = [now.topics, [...lags, now.lag].slice(-MAX_POINTS)];
    const size = plural(now.members.length, "member");
    summary.textContent = `${now.state}, ${size}, ${now.protocol} protocol, coordinated by node ${now.coordinator}`;
    warn(now.alarms);
    show(graph, tile("Lag", count, [lags], "messages not read yet"));
    const columns = now.protocol === "consumer" ? ASSIGNED_MEMBERS : MEMBERS;
    show(members, table("Members", columns, now.members, "The group has no members."));
    show(
      offsets,
      table("Offsets", OFFSETS, now.offsets.rows, "The group has committed no offsets."),
      pager(now.offsets, turn),
    );
  });
  const change =
    page.welcome.may_change &&
    h(
      "button",
      { type: "button", name: "reset", click: () => reset(name, topics, page, refresh) },
      "Reset offsets",
    );
  show(
    main,
    h("p", { class: "path" }, h("a", { href: "#/groups" }, "Consumer groups")),
    h("h1", null, name),
    summary,
    warnings,
    graph,
    h("h2", null, "Members"),
    members,
    h("h2", null, "Offsets"),
    h("div", { class: "tools" }, change),
    offsets,
  );
}
