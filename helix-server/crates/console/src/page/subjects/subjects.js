// The subjects of the schema registry, and the versions of one.

/** @import { Subject, SubjectRow, Version } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column } from "../widgets/tables.js" */

import { differences } from "./differences.js";
import { h, marked, replace, show } from "../widgets/dom.js";
import { button, field } from "../widgets/forms.js";
import { subjectLink } from "../widgets/links.js";
import { FORMATS, deleteSchema, registerSchema, setCompatibility, sourceOf } from "./subject_changes.js";
import { card, searchable, table } from "../widgets/tables.js";

const SECONDS = 10;

/** @type {Column<SubjectRow>[]} */
const COLUMNS = [
  {
    title: "Subject",
    kind: "head",
    cell: (row) => [
      h("a", { href: subjectLink(row.subject) }, row.subject),
      row.is_deleted && marked("soft", " deleted"),
    ],
  },
  { title: "Format", cell: (row) => FORMATS[row.format] },
  { title: "Latest version", kind: "number", cell: (row) => row.version },
  { title: "Id", kind: "number minor", cell: (row) => row.id },
  { title: "Compatibility", kind: "minor", cell: (row) => row.compatibility },
  { title: "Mode", kind: "minor", cell: (row) => row.mode },
];

/**
 * @param {HTMLElement} main
 * @param {Page} page
 */
export function subjects(main, page) {
  const list = searchable(page, "subjects", { sort: "name" }, (now, _order, filter) =>
    table("Subjects", COLUMNS, now.rows, {
      key: (row) => row.subject,
      empty: filter
        ? "No subject that you can see matches the filter."
        : "The built-in registry has no subjects that you can see.",
    }),
  );
  const defaults = h("p", { class: "soft" });
  /** @type {() => void} */
  const refresh = page.watch(
    SECONDS,
    "schema-defaults",
    () => ({}),
    ({ compatibilityLevel: level }) => {
      const change = () => setCompatibility(page, null, level).then(refresh).then(list.refresh);
      show(
        defaults,
        `Default compatibility: ${level}. `,
        page.mayChange && button("Change", change, "plain"),
      );
    },
  );
  const add = page.mayChange && button("Register a schema", () => registerSchema(page, null));
  replace(
    main,
    h("h1", null, "Schemas"),
    defaults,
    h("div", { class: "tools" }, list.filter, add),
    list.rows,
  );
}

/** All that tells versions apart. @param {Version} version */
function linesOf(version) {
  const { references, metadata, ruleSet } = version;
  const others = Object.entries({ references, metadata, ruleSet }).filter(([, value]) => value);
  const texts = others.map(([name, value]) => `${name}: ${JSON.stringify(value, null, 2)}`);
  return [sourceOf(version), ...texts].join("\n\n").split(/\r?\n/);
}

/** Neighbouring lines of one kind share an element. @param {Subject} now */
function text({ shown, against }) {
  const lines = differences(linesOf(against ?? shown), linesOf(shown));
  const starts = [...lines.keys()].filter((at) => lines[at].sign !== lines[at - 1]?.sign);
  const parts = starts.map((start, at) => {
    const run = lines
      .slice(start, starts[at + 1])
      .map((it) => `${it.sign} ${it.text}\n`)
      .join("");
    return lines[start].sign === " " ? run : h(lines[start].sign === "+" ? "ins" : "del", null, run);
  });
  return h("pre", null, parts);
}

/** @param {Version} version */
function referenceLinks({ subject, references = [] }) {
  const context = /^:\.[^:]*:/.exec(subject)?.[0] ?? "";
  const links = references.map((it, at) => {
    const name = it.subject.startsWith(":.") ? it.subject.replace(/^:\.:/, "") : context + it.subject;
    return [at > 0 && ", ", h("a", { href: subjectLink(name, it.version) }, it.name)];
  });
  return links.length > 0 && h("p", null, "References: ", links);
}

/**
 * @param {string} label
 * @param {Subject} now
 * @param {number} chosen
 * @param {(version: string) => string} link
 */
function chooser(label, { versions, deleted }, chosen, link) {
  const gone = new Set(deleted);
  const options = versions.map((it) =>
    h("option", { value: it, selected: it === chosen }, it, gone.has(it) && " (deleted)"),
  );
  /** @param {Event} event */
  const change = (event) => (location.hash = link(/** @type {HTMLSelectElement} */ (event.target).value));
  return field(label, h("select", { change }, options.reverse()));
}

/**
 * @param {Page} page
 * @param {Subject} now
 * @param {() => void} refresh
 */
function changes(page, now, refresh) {
  const { shown, summary } = now;
  /** @type {(what: string, isDeleted: boolean, version: number | null) => HTMLElement} */
  const deletion = (what, isDeleted, version) =>
    button(
      `Delete ${what}${isDeleted ? " permanently" : ""}`,
      () => deleteSchema(page, now, version).then(refresh),
      "danger",
    );
  return [
    button("New version", () => registerSchema(page, shown)),
    button("Set compatibility", () =>
      setCompatibility(page, summary.subject, summary.compatibility).then(refresh),
    ),
    deletion("version", shown.deleted, shown.version),
    deletion("subject", summary.is_deleted, null),
  ];
}

/**
 * @param {HTMLElement} main
 * @param {Page} page
 * @param {string[]} parts The subject, a version, and the one to compare it with.
 */
export function subject(main, page, ...parts) {
  const [name, version, against] = parts;
  const [tools, body] = [h("div", { class: "tools" }), card("schema")];
  const question = { subject: name, version: Number(version) || null, against: Number(against) || null };
  /** @type {() => void} */
  const refresh = page.watch(
    SECONDS,
    "subject",
    () => question,
    (now) => {
      const { shown, summary } = now;
      show(
        tools,
        chooser("Version", now, shown.version, (it) => subjectLink(name, it)),
        now.versions.length > 1 &&
          chooser("Compare with", now, (now.against ?? shown).version, (it) =>
            subjectLink(name, shown.version, it),
          ),
        page.mayChange && changes(page, now, refresh),
      );
      const facts = `${FORMATS[shown.schemaType]}, id ${shown.id}. Compatibility ${summary.compatibility}, mode ${summary.mode}.`;
      const deleted = shown.deleted && marked("warning", " This version is deleted.");
      show(
        body,
        h("div", { class: "whole" }, h("p", null, facts, deleted), referenceLinks(shown), text(now)),
      );
    },
  );
  replace(main, h("h1", null, `Subject ${name}`), tools, body);
}
