// The cluster: alarms, nodes, and what this node is doing.

import { alarms } from "./alarms.js";
import { h, show, table } from "./dom.js";
import { about, bytes, count, duration, plural } from "./format.js";
import { tile } from "./graph.js";

const SECONDS = 5;
const MAX_POINTS = 120;

/** The last samples of the node. They stay while the user looks at other pages. */
let samples = [];

/** How long the slowest percent of produce requests took at least, between two samples. */
function slowest(before, now) {
  const earlier = new Map(before.produce_us);
  const counts = now.produce_us.map(([bound, number]) => [bound, number - (earlier.get(bound) ?? 0)]);
  let rest = 0.01 * counts.reduce((sum, [, number]) => sum + number, 0);
  if (rest <= 0) return null;
  for (const [bound, number] of counts.toReversed()) {
    if (number > 0 && number >= rest) return Math.min(bound, 60_000_000);
    rest -= number;
  }
  return null;
}

/** The growth of a counter in each second. Counters begin at 0 when the node restarts. */
function rates(name) {
  return samples.slice(1).map((now, at) => {
    const [before, seconds] = [samples[at], (now.now_ms - samples[at].now_ms) / 1000];
    return seconds > 0 && now[name] >= before[name] ? (now[name] - before[name]) / seconds : null;
  });
}

function graphs(sample) {
  if (!sample) return null;
  const writes = samples.slice(1).map((now, at) => slowest(samples[at], now));
  const rate = (unit) => (value) => `${unit(value)}/s`;
  const memory = sample.memory_bytes === null ? null : `${bytes(sample.memory_bytes)} of memory in use`;
  return [
    h("h2", null, "This node"),
    h(
      "div",
      { class: "tiles" },
      tile("Messages written", rate(about), [rates("records_in")]),
      tile("Bytes written", rate(bytes), [rates("bytes_in"), rates("bytes_out")], "second line: bytes read"),
      tile("Slowest produce requests", duration, [writes], "99 % are faster"),
      tile("Lag of this node's groups", count, [samples.map((one) => one.lag)], "messages not read yet"),
    ),
    h(
      "p",
      { class: "soft" },
      [`${bytes(sample.log_bytes)} of log on disk`, memory].filter(Boolean).join(", "),
    ),
  ];
}

function disk(node) {
  if (!node.disk) return h("span", { class: "soft" }, "unknown");
  const { free_bytes: free, total_bytes: total } = node.disk;
  return `${bytes(free)} of ${bytes(total)} free`;
}

const COLUMNS = [
  { title: "Node", head: true, cell: (row) => row.node },
  {
    title: "State",
    cell: (row) =>
      row.is_alive ? h("span", { class: "good" }, "running") : h("span", { class: "error" }, "down"),
  },
  { title: "Address", cell: (row) => `${row.host}:${row.port}` },
  { title: "Rack", cell: (row) => row.rack ?? "" },
  { title: "Role", cell: (row) => (row.leads_metadata ? "leads the metadata" : "") },
  { title: "Leads", number: true, cell: (row) => count(row.leaders) },
  { title: "Replicas", number: true, cell: (row) => count(row.replicas) },
  { title: "Disk", cell: disk },
];

export function overview(main, page) {
  const summary = h("p", { class: "soft" });
  const [warnings, warn] = alarms(h("p", { class: "good" }, "No alarms."));
  const [nodes, load] = [h("div", { class: "card", id: "nodes" }), h("div")];
  show(main, h("h1", null, "Cluster"), summary, warnings, load, h("h2", null, "Nodes"), nodes);
  page.every(SECONDS, async () => {
    const now = await page.ask("overview");
    if (now.sample) samples = [...samples, now.sample].slice(-MAX_POINTS);
    summary.textContent =
      `${plural(now.nodes.length, "node")}, ${plural(now.topics, "topic")}, ` +
      `${plural(now.partitions, "partition")}. Cluster ${now.cluster}.`;
    warn(now.alarms);
    show(nodes, table("Nodes", COLUMNS, now.nodes));
    show(load, graphs(now.sample));
  });
}
