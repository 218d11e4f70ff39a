// One topic: its consumers, partitions and configuration.

/** @import { Groups, PartitionRow, Topic } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column } from "../widgets/tables.js" */

import { alarms } from "../cluster/alarms.js";
import { h, marked, replace, show } from "../widgets/dom.js";
import { bytes, count, plural, sentence, time } from "../widgets/format.js";
import { button, choices, field } from "../widgets/forms.js";
import { groupList } from "../groups/groups.js";
import { messagesLink, subjectLink } from "../widgets/links.js";
import { changeSetting, settingList } from "../configs.js";
import { card, pager, table } from "../widgets/tables.js";
import { addPartitions, deleteTopic, emptyTopic } from "./topic_changes.js";
import { atLeast, isTiered, messageCount, remoteSize, state, traffic } from "./topics.js";

const SECONDS = 5;
/** @param {PartitionRow} row */
const key = (row) => row.partition;

/** @type {Column<PartitionRow>[]} */
const PARTITIONS = [
  {
    title: "Partition",
    kind: "head",
    cell: (row) => [row.partition, row.moving_from && marked("soft", " reassigning")],
  },
  { title: "Leader", cell: (row) => row.leader ?? marked("error", "none") },
  {
    title: "Replicas",
    kind: "minor",
    cell: (row) => [row.moving_from && `from ${row.moving_from.join(", ")} to `, row.replicas.join(", ")],
  },
  {
    title: "In sync (ISR)",
    cell: ({ in_sync: inSync, replicas, leader }) => {
      if (leader === null) return marked("soft", "unknown");
      return inSync.length < replicas.length
        ? marked("warning", `only ${inSync.join(", ")}`)
        : inSync.join(", ");
    },
  },
  { title: "Start offset", kind: "number minor", cell: (row) => count(row.oldest) },
  { title: "End offset", kind: "number", cell: (row) => count(row.newest) },
  { title: "Size", kind: "number minor", cell: (row) => bytes(row.bytes) },
];

/**
 * Each replica compacts on its own, so this is only what the node of the console does.
 * @param {PartitionRow[]} all
 */
function compaction(all) {
  const rows = all.flatMap(({ partition, compaction }) => (compaction ? [{ partition, ...compaction }] : []));
  /** @type {Column<(typeof rows)[number]>[]} */
  const columns = [
    { title: "Partition", kind: "head", cell: (row) => row.partition },
    { title: "Dirty ratio", kind: "number", cell: (row) => `${count(100 * row.dirty_ratio)}%` },
    {
      title: "Last cleaned",
      kind: "minor",
      cell: (row) => (row.last_pass_ms === null ? "none" : time(row.last_pass_ms)),
    },
    { title: "Freed since start", kind: "number minor", cell: (row) => bytes(row.freed_bytes) },
    { title: "State", cell: (row) => marked(row.state === "failed" ? "error" : "", row.reason) },
  ];
  const list = table("Compaction", columns, rows, { key: (row) => row.partition });
  return rows.length > 0 && [h("h2", null, "Compaction on this node"), h("div", { class: "card" }, list)];
}

/** @param {PartitionRow[]} all */
function tiering(all) {
  const rows = all.flatMap(({ partition, tiering }) => (tiering ? [{ partition, ...tiering }] : []));
  /** @type {Column<(typeof rows)[number]>[]} */
  const columns = [
    { title: "Partition", kind: "head", cell: (row) => row.partition },
    { title: "Local start offset", kind: "number minor", cell: (row) => count(row.local_start) },
    { title: "In object storage", kind: "number", cell: (row) => bytes(row.remote_bytes) },
    {
      title: "State",
      cell: (row) => marked(row.tier_error ? "error" : "", row.tier_error ?? row.idle ?? "on"),
    },
  ];
  const list = table("Tiered storage", columns, rows, { key: (row) => row.partition });
  return rows.length > 0 && [h("h2", null, "Tiered storage"), h("div", { class: "card" }, list)];
}

/** @param {PartitionRow[]} all */
function losses(all) {
  const rows = all.flatMap(({ partition, losses }) => losses.map((loss) => ({ partition, ...loss })));
  /** @type {Column<(typeof rows)[number]>[]} */
  const columns = [
    { title: "Partition", kind: "head", cell: (row) => row.partition },
    { title: "Lost from", kind: "number", cell: (row) => count(row.gap.start) },
    { title: "Continues at", kind: "number", cell: (row) => count(row.gap.end) },
    { title: "Recovered", kind: "minor", cell: (row) => time(row.at_ms) },
  ];
  const list = table("Losses", columns, rows, { key: (row) => `${row.partition}-${row.gap.start}` });
  return rows.length > 0 && [h("h2", null, "Losses"), h("div", { class: "card" }, list)];
}

/**
 * @param {Topic} topic
 * @param {boolean} isAll
 * @param {((name: string) => unknown) | null} change
 */
function configuration(topic, isAll, change) {
  const rows = topic.configs.filter((config) => isAll || config.is_own);
  const empty = topic.configs_problem
    ? sentence(topic.configs_problem)
    : "The topic uses the cluster's defaults.";
  return settingList(rows, empty, change);
}

/** @param {Topic} topic */
function schemas({ subjects }) {
  if (!subjects) return marked("soft", "Schemas: unknown, because the registry doesn't answer.");
  return subjects.map((it, at) => [at === 0 ? "Schemas: " : ", ", h("a", { href: subjectLink(it) }, it)]);
}

/** @param {Topic} topic */
const facts = (topic) =>
  Object.entries({
    State: state(topic),
    Partitions: count(topic.partitions),
    Messages: messageCount(topic),
    [`On disk (${plural(topic.replicas, "replica")})`]: atLeast(
      topic.unknown_replicas,
      topic.disk_bytes,
      bytes,
    ),
    ...(isTiered(topic) && { "In object storage": remoteSize(topic) }),
    Written: traffic(topic.rates?.bytes_in),
    Read: traffic(topic.rates?.bytes_out),
  }).map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value)));

/**
 * @param {HTMLElement} main
 * @param {Page} page
 * @param {string} name
 */
export function topic(main, page, name) {
  const numbers = { partitions: 0, consumers: 0 };
  /** @type {Groups | null} */
  let readers = null;
  const [warnings, warn] = alarms();
  const [summary, tools, compacted] = [
    h("dl", { class: "facts" }),
    h("div", { class: "tools" }),
    h("div", { id: "compaction" }),
  ];
  const [consumers, partitions, configs] = [card("consumers"), card("partitions"), card("configuration")];
  const subjects = h("p", { id: "schemas" });
  const only = choices({ change: () => refresh() }, [
    ["own", "Settings of this topic"],
    ["all", "All settings"],
  ]);
  /** @type {(list: keyof typeof numbers, again: () => void) => (next: number) => void} */
  const turn = (list, again) => (next) => {
    numbers[list] = next;
    again();
  };
  /** @type {() => void} */
  const refresh = page.watch(
    SECONDS,
    "topic",
    () => ({ topic: name, page: numbers.partitions }),
    (now) => {
      const mayChange = page.mayChange && !now.is_internal;
      const change = (chosen = "retention.ms") =>
        changeSetting(page, { topic: name }, now.configs, chosen).then(refresh);
      show(summary, facts(now));
      show(subjects, schemas(now));
      warn(now.alarms);
      show(
        tools,
        h("a", { class: "button", href: messagesLink(name) }, "Messages"),
        mayChange && [
          !now.is_mirror && button("Add partitions", () => addPartitions(page, now, refresh)),
          now.configs.length > 0 && button("Change a setting", () => change()),
          !now.is_mirror &&
            button("Empty topic", () => emptyTopic(page, now, readers).then(refresh), "danger"),
          button("Delete topic", () => deleteTopic(page, now, readers), "danger"),
        ],
        page.mayChange && now.is_internal && marked("soft", "The console doesn't change internal topics."),
        now.is_mirror && marked("soft", "A read-only mirror. See helix-server mirror status for its lag."),
      );
      show(
        partitions,
        table("Partitions", PARTITIONS, now.list.rows, { key }),
        pager(now.list, turn("partitions", refresh)),
      );
      show(compacted, compaction(now.list.rows), tiering(now.list.rows), losses(now.list.rows));
      show(configs, configuration(now, only.value === "all", mayChange ? change : null));
    },
  );
  /** @type {() => void} */
  const refreshConsumers = page.watch(
    SECONDS,
    "consumers",
    () => ({ topic: name, page: numbers.consumers }),
    (now) => {
      readers = now;
      const list = groupList(now, "No group that you can see reads this topic.");
      show(consumers, list, pager(now, turn("consumers", refreshConsumers)));
    },
  );
  replace(
    main,
    h("p", { class: "path" }, h("a", { href: "#/topics" }, "Topics")),
    h("h1", null, name),
    [summary, subjects, warnings, tools],
    [h("h2", null, "Consumers"), consumers],
    [h("h2", null, "Partitions"), partitions, compacted],
    [h("div", { class: "heading" }, h("h2", null, "Configuration"), field("Show", only)), configs],
  );
}
