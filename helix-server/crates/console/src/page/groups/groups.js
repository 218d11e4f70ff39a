// The list of consumer groups.

/** @import { GroupRow, Groups } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column, Order } from "../widgets/tables.js" */

import { h, marked, replace } from "../widgets/dom.js";
import { count } from "../widgets/format.js";
import { button, dialog, field } from "../widgets/forms.js";
import { groupLink, groupSettingsLink } from "../widgets/links.js";
import { searchable, table } from "../widgets/tables.js";
import { atLeast } from "../topics/topics.js";

/** @type {Column<GroupRow>[]} */
const COLUMNS = [
  {
    title: "Group",
    kind: "head",
    sort: "name",
    cell: (row) => h("a", { href: groupLink(row.group) }, row.group),
  },
  {
    title: "Lag",
    kind: "number",
    sort: "lag",
    cell: (row) =>
      row.partitions === 0 && !row.has_hidden_topics
        ? marked("soft", "no offsets")
        : atLeast(row.unknown + Number(row.has_hidden_topics), row.lag, count),
  },
  {
    title: "State",
    cell: (row) => (row.is_stuck ? marked("error", "Stuck") : (row.state ?? marked("soft", "unknown"))),
  },
  { title: "Members", kind: "number minor", cell: (row) => count(row.members) },
  { title: "Partitions", kind: "number minor", cell: (row) => count(row.partitions) },
  { title: "Protocol", kind: "minor", cell: (row) => row.protocol },
  { title: "Coordinator", kind: "minor", cell: (row) => `node ${row.coordinator}` },
];

/**
 * A list that may lack groups never says that there are none.
 * @param {Groups} list
 * @param {string} empty
 * @param {Order} [order]
 */
export function groupList({ rows, missing }, empty, order) {
  const warning = `${rows.length > 0 ? "Some groups may be missing" : "The groups are unknown"}: ${missing.join("; ")}.`;
  return [
    missing.length > 0 && h("p", { class: "empty warning" }, warning),
    (rows.length > 0 || missing.length === 0) &&
      table("Groups", COLUMNS, rows, { key: (row) => row.group, empty, order }),
  ];
}

/** A group can have settings before it is in the list. */
const openSettings = () =>
  dialog(
    "Settings of a group",
    field("Group ID", h("input", { name: "id", required: true })),
    "Open",
    async ({ id }) => {
      location.hash = groupSettingsLink(id);
    },
  );

/**
 * @param {HTMLElement} main
 * @param {Page} page
 */
export function groups(main, page) {
  const list = searchable(page, "groups", { sort: "lag" }, (now, order, filter) =>
    groupList(
      now,
      filter ? "No group that you can see matches the filter." : "There are no groups that you can see.",
      order,
    ),
  );
  replace(
    main,
    h("h1", null, "Consumer groups"),
    h("div", { class: "tools" }, list.filter, button("Settings of a group", openSettings)),
    list.rows,
  );
}
