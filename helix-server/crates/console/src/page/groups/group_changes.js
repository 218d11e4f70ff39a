// Changes of a consumer group. Each shows what it will do before it does it.

/** @import { Group, Step } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column } from "../widgets/tables.js" */

import { h, marked } from "../widgets/dom.js";
import { count, plural } from "../widgets/format.js";
import { confirm, dialog, field, notice, optional, placeFields, placeOf } from "../widgets/forms.js";
import { table } from "../widgets/tables.js";

/** Nothing is chosen at first, so that Enter alone does nothing. */
const TARGETS = [
  ["", "Choose…"],
  ["oldest", "The beginning"],
  ["newest", "The end"],
  ["offset", "An offset"],
  ["time", "A time"],
];

/** @param {number} skipped */
function effect(skipped) {
  if (skipped === 0) return marked("soft", "none");
  return skipped > 0 ? marked("error", `skips ${count(skipped)}`) : `rereads ${count(-skipped)}`;
}

/** @type {Column<Step>[]} */
const STEPS = [
  { title: "Partition", kind: "head", cell: (row) => row.partition },
  { title: "From", kind: "number", cell: (row) => (row.from === null ? "no commit" : count(row.from)) },
  { title: "To", kind: "number", cell: (row) => count(row.to) },
  { title: "Effect", kind: "number", cell: (row) => effect(row.skipped) },
];

/**
 * @param {Page} page
 * @param {string} name
 * @param {Group} group
 * @param {() => void} refresh
 */
export function resetOffsets(page, name, { topics }, refresh) {
  const fields = [
    h("p", null, "Stop the group's consumers first. They will continue from the new offsets."),
    h(
      "datalist",
      { id: "known-topics" },
      topics.map((topic) => h("option", { value: topic })),
    ),
    field("Topic", h("input", { name: "topic", required: true, list: "known-topics", value: topics[0] })),
    field("Partition", h("input", { name: "partition", type: "number", min: 0, placeholder: "all" })),
    placeFields("Continue from", TARGETS).fields,
  ];
  dialog("Reset offsets", fields, "Preview", async (values) => {
    const question = { group: name, topic: values.topic, partition: optional(values.partition) };
    const steps = await page.ask("preview-reset", { ...question, to: placeOf(values) });
    const sum = (/** @type {number} */ sign) =>
      steps.reduce((all, step) => all + Math.max(sign * step.skipped, 0), 0);
    const preview = [
      h(
        "p",
        null,
        `In ${values.topic}, ${name} will skip ${plural(sum(1), "message")} and reread ${count(sum(-1))}.`,
      ),
      h(
        "div",
        { class: "card preview" },
        table("New offsets", STEPS, steps, { key: (row) => row.partition }),
      ),
    ];
    return confirm("Reset these offsets?", preview, "Reset", async () => {
      const offsets = Object.fromEntries(steps.map((step) => [step.partition, step.to]));
      await page.ask("reset-offsets", { ...question, to: { offsets } });
      notice(`The offsets of ${plural(steps.length, "partition")} were reset.`);
      refresh();
    });
  });
}

/**
 * @param {Page} page
 * @param {string} name
 * @param {Group} group
 */
export function deleteGroup(page, name, { topics }) {
  const lost = topics.length > 0 ? `, with its offsets in ${topics.join(", ")}` : "";
  const preview = [
    h("p", null, `${name} will be deleted${lost}.`),
    h("p", null, "Consumers that use this group again will start where their auto.offset.reset says."),
  ];
  confirm("Delete this group?", preview, "Delete", async () => {
    await page.ask("delete-group", { group: name });
    notice(`Deleted group ${name}.`);
    location.hash = "#/groups";
  });
}
