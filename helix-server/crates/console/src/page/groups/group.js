// One consumer group: its members, offsets and lag.

/** @import { Assignment, Config, GivenUpRun, Group, HeldRun, Member, OffsetRow } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column } from "../widgets/tables.js" */

import { alarms } from "../cluster/alarms.js";
import { h, marked, replace, show } from "../widgets/dom.js";
import { count, plural } from "../widgets/format.js";
import { button } from "../widgets/forms.js";
import { Graph } from "../widgets/graph.js";
import { deleteGroup, resetOffsets } from "./group_changes.js";
import { groupSettingsLink, messageLink, topicLink } from "../widgets/links.js";
import { card, pager, table } from "../widgets/tables.js";
import { atLeast } from "../topics/topics.js";

const SECONDS = 5;
const MAX_POINTS = 720;
const LEAST_MS = 60_000;

/** @param {Assignment} assignment */
function partitions(assignment) {
  if (!assignment) return "unknown";
  return (
    Object.entries(assignment)
      .map(([topic, all]) => `${topic}: ${all.join(", ")}`)
      .join("; ") || "nothing"
  );
}

/**
 * With the consumer protocol, the broker moves each member towards its target.
 * @param {boolean} hasTargets
 * @returns {Column<Member>[]}
 */
const memberColumns = (hasTargets) => [
  { title: "Client", kind: "head", cell: (row) => row.client },
  { title: "Host", cell: (row) => row.host },
  { title: "Assignment", cell: (row) => partitions(row.assignment) },
  ...(hasTargets ? TARGETS : []),
  { title: "Member ID", kind: "minor", cell: (row) => row.instance ?? row.id },
];

/** @type {Column<Member>[]} */
const TARGETS = [
  { title: "Target", kind: "minor", cell: (row) => partitions(row.target) },
  { title: "Protocol", kind: "minor", cell: (row) => row.protocol },
];

/** The committed offset, as a link to the message that the group reads next. @param {OffsetRow} row */
function next({ topic, partition, committed, next: offset, lag }) {
  const text = committed === null ? "no commit" : count(committed);
  if (!lag || offset === null) return text;
  return h(
    "a",
    { href: messageLink(topic, { partition, offset }), title: "Show the first unread message" },
    text,
  );
}

/** @type {Column<OffsetRow>[]} */
const OFFSETS = [
  {
    title: "Partition",
    kind: "head",
    sort: "name",
    cell: (row) => [h("a", { href: topicLink(row.topic) }, row.topic), `-${row.partition}`],
  },
  {
    title: "Lag",
    kind: "number",
    sort: "lag",
    cell: (row) => [row.is_stuck && marked("error", "stuck "), count(row.lag)],
  },
  { title: "Committed", kind: "number", cell: next },
  { title: "End", kind: "number minor", cell: (row) => count(row.newest) },
  { title: "Read by", kind: "minor", cell: (row) => row.reader ?? marked("soft", "no member") },
];

/** In a share group, all messages before the offset are done, and a partition has many members. */
const STARTS = OFFSETS.slice(0, -1).map((it) => (it.cell === next ? { ...it, title: "Start" } : it));

/** @param {HeldRun} row */
function holder({ lock, is_dead: isDead }) {
  if (lock) return `${lock.client}, for ${Math.ceil(lock.left_ms / 1000)} s more`;
  return isDead ? marked("warning", "waits for the dead-letter topic") : marked("soft", "waits for a member");
}

/** @param {HeldRun | GivenUpRun} row */
function run({ topic, partition, first, last }) {
  const offsets = first === last ? count(first) : `${count(first)} to ${count(last)}`;
  const href = messageLink(topic, { partition, offset: first });
  return h("a", { href }, `${topic}-${partition}: ${offsets}`);
}

/** @type {Column<HeldRun>[]} */
const HELD = [
  { title: "Offsets", kind: "head", cell: run },
  { title: "Deliveries", kind: "number", cell: (row) => count(row.deliveries) },
  { title: "Acquired by", cell: holder },
  { title: "Member ID", kind: "minor", cell: (row) => row.lock?.member ?? "" },
];

/** @param {NonNullable<Group["held"]>} held */
const openMessages = ({ runs, total }) => [
  table("In-flight messages", HELD, runs, {
    key: (row) => `${row.topic} ${row.partition} ${row.first}`,
    empty: "No member holds a message.",
  }),
  total > runs.length && h("p", { class: "soft" }, `The most delivered of ${plural(total, "range")}.`),
];

/** @type {Column<GivenUpRun>[]} */
const GIVEN_UP = [
  { title: "Offsets", kind: "head", cell: run },
  { title: "Time", cell: (row) => new Date(row.time_ms).toLocaleString() },
];

/** @param {NonNullable<Group["given_up"]>} givenUp */
const givenUpMessages = ({ runs, is_partial: isPartial }) => [
  table("Archived messages", GIVEN_UP, runs, {
    key: (row) => `${row.topic} ${row.partition} ${row.first} ${row.time_ms}`,
    empty: "No node remembers any.",
  }),
  h(
    "p",
    { class: "soft" },
    isPartial && marked("warning", "Some nodes don't respond. "),
    "The last that reached the delivery count limit since the nodes started. Their logs name all.",
  ),
];

/** @param {Config} row */
function setting({ name, value, with_unit: withUnit }) {
  if (name !== "errors.deadletterqueue.topic.name") return withUnit ?? value;
  return value ? h("a", { href: topicLink(value) }, value) : "no dead-letter topic";
}

/** @type {Column<Config>[]} */
const SETTINGS = [
  { title: "Setting", kind: "head", cell: (row) => row.name },
  { title: "Value", cell: setting },
  { title: "Source", kind: "minor", cell: (row) => (row.is_own ? "group" : "default") },
];

/** @param {Group} group */
const facts = (group) =>
  Object.entries({
    Lag:
      group.offsets.total === 0 && !group.has_hidden_topics
        ? "no offsets"
        : atLeast(group.unknown + Number(group.has_hidden_topics), group.lag, count),
    State: group.is_stuck ? marked("error", "Stuck") : group.state,
    Members: count(group.members.length),
    Protocol: group.protocol,
    Coordinator: `node ${group.coordinator}`,
  }).map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value)));

/** @param {Group} group */
const caveats = ({ uncommitted, unknown, has_hidden_topics: hasHidden }) => [
  hasHidden && marked("warning", "Topics that you may not see are left out. "),
  uncommitted > 0 && `The lag includes ${plural(uncommitted, "message")} in partitions without a commit. `,
  unknown > 0 && marked("warning", `The lag of ${plural(unknown, "partition")} is unknown.`),
];

/**
 * @param {HTMLElement} main
 * @param {Page} page
 * @param {string} name
 */
export function group(main, page, name) {
  const wanted = { group: name, page: 0, sort: "lag" };
  /** @type {[number, number | null][]} */
  let seen = [];
  const [warnings, warn] = alarms();
  const [summary, note, tools] = [
    h("dl", { class: "facts" }),
    h("p", { class: "soft" }),
    h("div", { class: "tools" }),
  ];
  const [members, offsets, held] = [card("members"), card("offsets"), card("held")];
  const [givenUp, settings] = [card("given-up"), card("settings")];
  const sharing = h(
    "section",
    { hidden: true },
    [h("h2", null, "In-flight messages"), held],
    [h("h2", null, "Archived messages"), givenUp],
    [h("h2", null, "Settings"), settings],
  );
  const graph = new Graph("Lag since you opened this page", count, page.signal);
  /** @param {Partial<typeof wanted>} change */
  const want = (change) => {
    Object.assign(wanted, { page: 0 }, change);
    refresh();
  };
  /** @type {() => void} */
  const refresh = page.watch(
    SECONDS,
    "group",
    () => wanted,
    (now) => {
      show(summary, facts(now));
      show(note, caveats(now));
      warn(now.alarms);
      const reset = button("Reset offsets", () => resetOffsets(page, name, now, refresh));
      show(
        tools,
        h("a", { class: "button", href: groupSettingsLink(name) }, "Settings"),
        page.mayChange && [reset, button("Delete group", () => deleteGroup(page, name, now), "danger")],
      );
      const order = { by: wanted.sort, choose: (/** @type {string} */ sort) => want({ sort }) };
      const empty = "The group has no offsets.";
      const rows = table("Offsets", now.held ? STARTS : OFFSETS, now.offsets.rows, {
        key: (row) => `${row.topic} ${row.partition}`,
        empty,
        order,
      });
      show(
        offsets,
        rows,
        pager(now.offsets, (number) => want({ page: number })),
      );
      sharing.hidden = !now.held;
      show(held, now.held && openMessages(now.held));
      show(givenUp, now.given_up && givenUpMessages(now.given_up));
      show(
        settings,
        table("Settings", SETTINGS, now.given_up?.configs ?? [], {
          key: (row) => row.name,
          empty: "Seeing them needs the ACL DescribeConfigs on the group.",
        }),
      );
      const columns = memberColumns(now.protocol === "consumer");
      show(
        members,
        table("Members", columns, now.members, { key: (row) => row.id, empty: "The group has no members." }),
      );
      const to = Date.now();
      seen = [...seen.slice(1 - MAX_POINTS), [to, now.unknown > 0 ? null : now.lag]];
      const lines = [{ label: "Lag", values: seen.map(([, lag]) => lag) }];
      graph.draw({
        times: seen.map(([millis]) => millis),
        lines,
        from: Math.min(seen[0][0], to - LEAST_MS),
        to,
      });
    },
  );
  replace(
    main,
    h("p", { class: "path" }, h("a", { href: "#/groups" }, "Consumer groups")),
    h("h1", null, name),
    [summary, note, warnings, tools],
    [h("h2", null, "Offsets"), offsets, sharing],
    [h("h2", null, "Members"), members],
    h("div", { class: "graphs alone" }, graph.element),
  );
}
