// Nodes that join or leave, and partitions that move.

/** @import { Move, Moves } from "../answers.js" */
/** @import { Column } from "../widgets/tables.js" */

import { h, marked } from "../widgets/dom.js";
import { bytes, count, plural } from "../widgets/format.js";
import { table } from "../widgets/tables.js";

/** @type {Column<Move>[]} */
const COLUMNS = [
  { title: "Partition", kind: "head", cell: (row) => `${row.topic}-${row.partition}` },
  { title: "From", kind: "minor", cell: (row) => row.from.join(", ") },
  { title: "To", cell: (row) => row.to.join(", ") },
  {
    title: "Left",
    kind: "number",
    cell: (row) => (row.bytes_left === null ? marked("soft", "unknown") : bytes(row.bytes_left)),
  },
  { title: "Waits for", cell: (row) => (row.is_stuck ? marked("error", row.waits_for) : row.waits_for) },
];

/** @param {Moves} report */
function progress({ moving, moves, bytes_left, seconds_left }) {
  const size = bytes_left === null ? "unknown" : bytes(bytes_left);
  const seconds = seconds_left ?? 0;
  const known = seconds < 120 ? `about ${count(seconds)} s` : `about ${count(Math.round(seconds / 60))} min`;
  const shown = moves.length < moving ? ` The table shows ${count(moves.length)} of them.` : "";
  const time = seconds_left === null ? "unknown" : known;
  return `Reassigning ${plural(moving, "partition")}. Left to copy: ${size}. Time left: ${time}.${shown}`;
}

/** @param {Moves | null} report */
export function moves(report) {
  if (!report) return [];
  const nodes = report.nodes
    .filter(({ state }) => state !== "active")
    .map(({ node, state, waits_for }) =>
      h("p", null, `Node ${node} is ${state}${waits_for ? `, and waits for ${waits_for}` : ""}.`),
    );
  const title = h("h2", null, "Reassignments");
  if (report.moving === 0) return [title, ...nodes];
  const rows = table("Reassignments", COLUMNS, report.moves, {
    key: (row) => `${row.topic}-${row.partition}`,
    empty: "",
  });
  return [title, ...nodes, h("p", null, progress(report)), h("div", { class: "card" }, rows)];
}
