// What fills the disks: by node, and by topic.

/** @import { DiskUse, LogDirRow, TopicRow } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column } from "../widgets/tables.js" */

import { h, marked, replace, show } from "../widgets/dom.js";
import { bytes, count } from "../widgets/format.js";
import { topicLink } from "../widgets/links.js";
import { card, pager, table } from "../widgets/tables.js";
import { atLeast, isTiered, remoteSize, traffic } from "../topics/topics.js";

const SECONDS = 5;

/**
 * A bar and its legend.
 * @param {[string, string, number][]} all The class, title and bytes of each part.
 */
function parts(all) {
  const bar = all.map(([name, , size]) => {
    const part = h("span", { class: name });
    part.style.flexGrow = String(size);
    return part;
  });
  const legend = all.map(([name, title, size]) => [
    h("dt", null, h("span", { class: `swatch ${name}` }), title),
    h("dd", null, bytes(size)),
  ]);
  return [h("div", { class: "bar", "aria-hidden": "true" }, bar), h("dl", null, legend)];
}

/** @param {[string, DiskUse | null]} entry */
function node([id, disk]) {
  const frame = { class: "card disk", "data-key": id, "aria-label": `Node ${id}` };
  if (!disk)
    return h(
      "section",
      frame,
      h("h2", null, `Node ${id}`),
      marked("warning", "Unknown: the node isn't reporting."),
    );
  return h(
    "section",
    frame,
    h("h2", null, `Node ${id} `, marked("soft", `${bytes(disk.total_bytes)} disk`)),
    parts([
      ["own", "Helix", disk.topics_bytes + disk.deleted_bytes + disk.spare_bytes],
      ["other", "Other files", disk.other_bytes],
      ["free", "Free", disk.free_bytes],
    ]),
    h("h3", null, "Helix's files"),
    parts([
      ["topics", "Topics", disk.topics_bytes],
      ["deleted", "Deleted data", disk.deleted_bytes],
      ["spare", "Spare files", disk.spare_bytes],
    ]),
  );
}

/** @type {Column<TopicRow>[]} */
const COLUMNS = [
  { title: "Topic", kind: "head", cell: (row) => h("a", { href: topicLink(row.name) }, row.name) },
  {
    title: "On all disks",
    kind: "number",
    cell: (row) => atLeast(row.unknown_replicas, row.disk_bytes, bytes),
  },
  { title: "One replica", kind: "number minor", cell: (row) => atLeast(row.unknown, row.bytes, bytes) },
  { title: "Replicas", kind: "number minor", cell: (row) => count(row.replicas) },
  { title: "Written", kind: "number", cell: (row) => traffic(row.rates?.bytes_in) },
];

/** @type {Column<TopicRow>} */
const REMOTE = { title: "In object storage", kind: "number minor", cell: remoteSize };

/** @type {Column<LogDirRow>[]} */
const DIR_COLUMNS = [
  { title: "Directory", kind: "head", cell: (row) => row.path },
  { title: "Node", kind: "number", cell: (row) => String(row.node) },
  {
    title: "Free disk space",
    cell: ({ disk }) =>
      disk ? `${bytes(disk.free_bytes)} of ${bytes(disk.total_bytes)}` : marked("warning", "Offline"),
  },
];

/** @param {LogDirRow[]} rows */
function directories(rows) {
  if (rows.length === 0) return [];
  const options = { key: (/** @type {LogDirRow} */ row) => `${row.node} ${row.path}`, empty: "" };
  const all = table("Log directories", DIR_COLUMNS, rows, options);
  return [h("h2", null, "Log directories"), h("div", { class: "card" }, all)];
}

const EXPLANATION =
  "Deleted data shares its files with live messages, and is freed once a quarter of the log is deleted. " +
  "It includes a little for indexes. Spare files are prepared for new messages. " +
  "Other files are everything else on the same file system.";

/**
 * @param {HTMLElement} main
 * @param {Page} page
 */
export function disks(main, page) {
  let number = 0;
  const [nodes, dirs, largest] = [h("div", { class: "graphs" }), h("div", null), card("topics")];
  const refresh = page.watch(
    SECONDS,
    "disks",
    () => ({ page: number }),
    (now) => {
      /** @param {number} next */
      const turn = (next) => {
        number = next;
        refresh();
      };
      show(nodes, Object.entries(now.nodes).map(node));
      show(dirs, directories(now.log_dirs));
      const options = { key: (/** @type {TopicRow} */ row) => row.name, empty: "There are no topics." };
      const columns = now.topics.rows.some(isTiered) ? [...COLUMNS, REMOTE] : COLUMNS;
      show(largest, table("Largest topics", columns, now.topics.rows, options), pager(now.topics, turn));
    },
  );
  const explanation = h("p", { class: "soft" }, EXPLANATION);
  replace(main, h("h1", null, "Disks"), nodes, explanation, dirs, h("h2", null, "Largest topics"), largest);
}
