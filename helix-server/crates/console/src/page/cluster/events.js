// Recent events: nodes that went down and came back, elections, and changes.

/** @import { EventRow, History } from "../answers.js" */
/** @import { Page } from "../page.js" */

import { h, marked, replace, show } from "../widgets/dom.js";
import { moment } from "../widgets/format.js";
import { choices, field } from "../widgets/forms.js";
import { card, table } from "../widgets/tables.js";

const SECONDS = 5;
const KINDS = [
  ["", "All events"],
  ["down node", "Nodes"],
  ["election", "Elections"],
  ["change", "Changes"],
];

/** @param {EventRow[]} rows */
export const eventList = (rows) =>
  table(
    "Events",
    [
      { title: "Time", kind: "time", cell: (row) => moment(row.at_ms) },
      {
        title: "Event",
        kind: "wide",
        cell: (row) => [
          marked(row.kind === "down" ? "error" : "", row.title),
          " ",
          marked("soft detail", row.detail),
        ],
      },
    ],
    rows,
    { key: (row) => `${row.at_ms} ${row.title}`, empty: "No such events have been recorded." },
  );

/** Names the nodes whose news are missing. @param {History} past */
export function silence({ silent }) {
  const nodes = `${silent.length === 1 ? "node" : "nodes"} ${silent.join(", ")}`;
  return silent.length > 0 && marked("warning", `No recent data from ${nodes}.`);
}

/**
 * @param {HTMLElement} main
 * @param {Page} page
 */
export function events(main, page) {
  const [list, note] = [card("events"), h("p", { class: "soft" })];
  const kinds = choices({ change: () => refresh() }, KINDS);
  const refresh = page.watch(
    SECONDS,
    "history",
    () => ({ without_graphs: true }),
    (now) => {
      const hidden = !now.has_changes && "Changes are shown only to users who may alter the cluster. ";
      show(note, "Nodes keep recent events in memory; their logs go back further. ", hidden, silence(now));
      show(list, eventList(now.events.filter((row) => !kinds.value || kinds.value.includes(row.kind))));
    },
  );
  replace(main, h("h1", null, "Events"), note, h("div", { class: "tools" }, field("Show", kinds)), list);
}
