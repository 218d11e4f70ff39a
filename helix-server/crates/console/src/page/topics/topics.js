// The list of topics.

/** @import { TopicRow } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column } from "../widgets/tables.js" */

import { h, marked, replace } from "../widgets/dom.js";
import { bytes, count, plural } from "../widgets/format.js";
import { button, dialog, field, notice, optional } from "../widgets/forms.js";
import { messagesLink, topicLink } from "../widgets/links.js";
import { searchable, table } from "../widgets/tables.js";

/** @param {TopicRow} row */
export function state({ without_leader: offline, lacking_replicas: lacking }) {
  if (offline > 0) return marked("error", `${plural(offline, "partition is", "partitions are")} offline`);
  if (lacking > 0)
    return marked("warning", `${plural(lacking, "partition is", "partitions are")} under-replicated`);
  return marked("good", "healthy");
}

/**
 * A sum that may lack some parts.
 * @param {number} lacking
 * @param {number | null} sum
 * @param {(sum: number) => string} format
 */
export function atLeast(lacking, sum, format) {
  if (sum === null || (lacking > 0 && sum === 0)) return marked("soft", "unknown");
  return [lacking > 0 && marked("warning", "at least "), format(sum)];
}

/** Messages are counted by offsets, and compaction and markers leave some empty. @param {TopicRow} row */
export function messageCount(row) {
  if (!row.has_gaps) return atLeast(row.unknown, row.records, count);
  return row.unknown > 0 ? marked("soft", "unknown") : [marked("soft", "at most "), count(row.records)];
}

/** @param {TopicRow} row */
export const isTiered = (row) => Boolean(row.remote_bytes) || row.unknown_remote > 0;

/** @param {TopicRow} row */
export const remoteSize = (row) => atLeast(row.unknown_remote, row.remote_bytes, bytes);

/** All replicas, and object storage. @param {TopicRow} row */
function size(row) {
  const sum = row.disk_bytes === null ? null : row.disk_bytes + (row.remote_bytes ?? 0);
  return [
    atLeast(row.unknown_replicas + row.unknown_remote, sum, bytes),
    isTiered(row) && h("div", { class: "soft minor" }, remoteSize(row), " in object storage"),
  ];
}

/** @param {number | undefined} rate */
export const traffic = (rate) =>
  rate === undefined ? marked("soft", "unknown") : `${bytes(Math.ceil(rate))}/s`;

/** @type {Column<TopicRow>[]} */
const COLUMNS = [
  {
    title: "Topic",
    kind: "head",
    sort: "name",
    cell: (row) => [
      h("a", { href: topicLink(row.name) }, row.name),
      row.is_internal && marked("soft", " internal"),
      row.is_mirror && marked("soft", " mirror"),
      h("div", { class: "on-phones" }, state(row)),
    ],
  },
  { title: "State", kind: "minor", cell: state },
  { title: "Partitions", kind: "number minor", cell: (row) => count(row.partitions) },
  { title: "Replicas", kind: "number minor", cell: (row) => count(row.replicas) },
  { title: "Messages", kind: "number minor", sort: "messages", cell: messageCount },
  { title: "Size", kind: "number", sort: "size", cell: size },
  { title: "Written", kind: "number", sort: "written", cell: (row) => traffic(row.rates?.bytes_in) },
  { title: "Read", kind: "number minor", sort: "read", cell: (row) => traffic(row.rates?.bytes_out) },
  {
    title: "",
    kind: "minor",
    cell: (row) => h("a", { href: messagesLink(row.name), "aria-label": `Search ${row.name}` }, "Search"),
  },
];

/**
 * @param {Page} page
 * @param {() => void} refresh
 */
function create(page, refresh) {
  const number = { type: "number", min: 1, placeholder: "cluster default" };
  const fields = [
    field("Name", h("input", { name: "topic", required: true })),
    field("Partitions", h("input", { name: "partitions", ...number })),
    field("Replication factor", h("input", { name: "replicas", ...number })),
  ];
  dialog("Create a topic", fields, "Create", async ({ topic, partitions, replicas }) => {
    await page.ask("create-topic", {
      topic,
      partitions: optional(partitions) ?? -1,
      replicas: optional(replicas) ?? -1,
    });
    notice(`Created topic ${topic}.`);
    refresh();
  });
}

/**
 * @param {HTMLElement} main
 * @param {Page} page
 */
export function topics(main, page) {
  const list = searchable(page, "topics", { sort: "name" }, ({ rows }, order, filter) => {
    const empty = filter
      ? "No topic that you can see matches the filter."
      : "There are no topics that you can see.";
    return table("Topics", COLUMNS, rows, { key: (row) => row.name, empty, order });
  });
  const add = page.mayChange && button("Create a topic", () => create(page, list.refresh));
  replace(main, h("h1", null, "Topics"), h("div", { class: "tools" }, list.filter, add), list.rows);
}
