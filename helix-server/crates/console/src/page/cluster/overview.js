// The cluster: alarms, nodes, and the past hour.

/** @import { NodeRow, SharedRates } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column } from "../widgets/tables.js" */

import { alarms } from "./alarms.js";
import { h, marked, replace, show } from "../widgets/dom.js";
import { about, bytes, count, plural } from "../widgets/format.js";
import { past } from "./history.js";
import { nodeLink } from "../widgets/links.js";
import { moves } from "./moves.js";
import { card, table } from "../widgets/tables.js";

const SECONDS = 5;

/** @param {NodeRow} node */
function disk({ disk }) {
  if (!disk) return marked("soft", "unknown");
  return h("a", { href: "#/disks" }, `${bytes(disk.free_bytes)} of ${bytes(disk.total_bytes)}`);
}

/** @type {Column<NodeRow>[]} */
const COLUMNS = [
  {
    title: "Node",
    kind: "head",
    cell: ({ node }) => h("a", { href: nodeLink(node), "aria-label": `Settings of node ${node}` }, node),
  },
  { title: "State", cell: (row) => (row.is_alive ? marked("good", "running") : marked("error", "down")) },
  { title: "Address", kind: "minor", cell: (row) => `${row.host}:${row.port}` },
  { title: "Rack", kind: "minor", cell: (row) => row.rack },
  { title: "Role", kind: "minor", cell: (row) => row.leads_metadata && "active controller" },
  { title: "Leaders", kind: "number", cell: (row) => count(row.leaders) },
  { title: "Replicas", kind: "number minor", cell: (row) => count(row.replicas) },
  { title: "Free disk space", cell: disk },
];

/**
 * @param {string} title
 * @param {"to_nodes" | "to_consumers" | "to_unknown"} name
 * @returns {Column<NodeRow>}
 */
const rate = (title, name) => ({
  title,
  kind: "number",
  cell: ({ rack_rates: all }) => (all ? `${bytes(Math.round(all[name]))}/s` : marked("soft", "unknown")),
});

const RACK_COLUMNS = [
  ...COLUMNS.filter(({ title }) => title === "Node" || title === "Rack"),
  rate("To nodes in other racks", "to_nodes"),
  rate("To consumers in other racks", "to_consumers"),
  rate("To unknown racks", "to_unknown"),
];

/**
 * @param {string} title
 * @param {string} kind
 * @param {(rates: SharedRates) => string} text
 * @returns {Column<NodeRow>}
 */
const shared = (title, kind, text) => ({
  title,
  kind,
  cell: ({ shared_rates: rates }) => (rates ? text(rates) : marked("soft", "unknown")),
});

const SHARED_COLUMNS = [
  ...COLUMNS.filter(({ title }) => title === "Node"),
  shared("Saved between racks", "number", (it) => `${bytes(Math.round(it.saved_bytes))}/s`),
  shared("Uploads (PUT)", "number", (it) => `${about(it.puts)}/s`),
  shared("Downloads (GET)", "number", (it) => `${about(it.gets)}/s`),
  shared("Sent directly", "number", (it) => `${bytes(Math.round(it.direct_bytes))}/s`),
  shared("Why directly", "minor", (it) => it.causes.join("; ")),
];
const SHARED_COSTS =
  "Topics with helix.replicate.via.store save traffic between racks. In return, the store charges for each " +
  "request, and producers wait longer.";

/**
 * @param {HTMLElement} main
 * @param {Page} page
 */
export function overview(main, page) {
  const summary = h("p", { class: "soft" });
  let allClear = "";
  const [warnings, warn] = alarms(() => h("p", { class: "good all-clear" }, allClear));
  // `activity` is for what the cluster is doing now, such as moving partitions. It takes no room while empty.
  const [nodes, activity, history] = [card("nodes"), h("section", { id: "activity" }), h("section", null)];
  const rates = card("racks");
  const traffic = h(
    "section",
    { hidden: true },
    h("h2", null, "Traffic between racks"),
    rates,
    h("p", { class: "soft" }, "Producers name no rack, so their traffic is not included."),
  );
  const savings = h("div", { class: "card", id: "shared-objects" });
  const viaStore = h(
    "section",
    { hidden: true },
    h("h2", null, "Replication through the store"),
    savings,
    h("p", { class: "soft" }, SHARED_COSTS),
  );
  replace(main, h("h1", null, "Cluster"), summary, warnings, nodes, activity, traffic, viaStore, history);
  page.watch(
    SECONDS,
    "overview",
    () => ({}),
    (now) => {
      const sizes = [
        plural(now.nodes.length, "node"),
        plural(now.topics, "topic"),
        plural(now.partitions, "partition"),
      ];
      show(
        summary,
        `${sizes.join(", ")}. `,
        h("span", null, `Cluster ID: ${now.cluster}`),
        " · ",
        h("a", { href: nodeLink("all") }, "Settings of all nodes"),
      );
      allClear = now.sees_cluster ? "No alarms." : "No alarms that you can see.";
      warn(now.alarms);
      const columns = COLUMNS.filter(({ title }) => title !== "Rack" || now.nodes.some((row) => row.rack));
      show(
        nodes,
        table("Nodes", columns, now.nodes, { key: (row) => row.node, empty: "No node has registered yet." }),
      );
      traffic.hidden = !now.sees_cluster || !now.nodes.some((row) => row.rack);
      if (!traffic.hidden) {
        show(rates, table("Bytes sent", RACK_COLUMNS, now.nodes, { key: (row) => row.node, empty: "" }));
      }
      viaStore.hidden = !now.sees_cluster || !now.has_shared_objects;
      if (!viaStore.hidden) {
        const options = { key: (/** @type {NodeRow} */ row) => row.node, empty: "" };
        show(savings, table("Savings and requests", SHARED_COLUMNS, now.nodes, options));
      }
      show(activity, ...moves(now.moves));
      if (history.hasChildNodes()) return;
      const denied = h(
        "p",
        { class: "soft" },
        "Graphs, disks and events need the ACL Describe on the cluster.",
      );
      replace(history, now.sees_cluster ? past(page) : denied);
    },
  );
}
