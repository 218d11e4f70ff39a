// Changes of the schema registry.

/** @import { Subject, Version } from "../answers.js" */
/** @import { Page } from "../page.js" */

import { Refusal } from "../api.js";
import { indented } from "./differences.js";
import { h, show } from "../widgets/dom.js";
import { choices, confirm, confirmByName, dialog, field, notice } from "../widgets/forms.js";
import { subjectLink } from "../widgets/links.js";

export const FORMATS = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };
/** @type {Record<string, string>} */
const LEVELS = {
  BACKWARD: "A new version must read what the latest one wrote.",
  BACKWARD_TRANSITIVE: "A new version must read what all earlier ones wrote.",
  FORWARD: "The latest version must read what a new one writes.",
  FORWARD_TRANSITIVE: "All earlier versions must read what a new one writes.",
  FULL: "A new version and the latest one must read each other's messages.",
  FULL_TRANSITIVE: "A new version and all earlier ones must read each other's messages.",
  NONE: "Any new version is accepted, even if it breaks consumers.",
};

/** @param {Version} version */
export const sourceOf = ({ schemaType, schema }) =>
  schemaType === "PROTOBUF" ? schema.trimEnd() : indented(schema);

/** As the command line writes them. @param {string} text */
const referencesIn = (text) =>
  text
    .split("\n")
    .filter((line) => line.trim())
    .map((line) => {
      const [, name, subject, version] = /^(.+?)=(.+):(\d+|latest)$/.exec(line.trim()) ?? [];
      if (!name)
        throw new Error("Write each reference as NAME=SUBJECT:VERSION, such as address.proto=address:1.");
      return {
        name: name.trim(),
        subject: subject.trim(),
        version: version === "latest" ? -1 : Number(version),
      };
    });

/** @param {Version | null} known */
function schemaFields(known) {
  const formats = choices({ name: "format" }, Object.entries(FORMATS));
  const schema = h("textarea", { name: "schema", required: true, rows: 14, spellcheck: "false" });
  const references = h("textarea", { name: "references", placeholder: "NAME=SUBJECT:VERSION, one per line" });
  if (known) {
    [formats.value, schema.value] = [known.schemaType, sourceOf(known)];
    references.value = (known.references ?? [])
      .map((it) => `${it.name}=${it.subject}:${it.version}`)
      .join("\n");
  }
  const normalize = h(
    "label",
    { class: "check" },
    h("input", { type: "checkbox", name: "normalize" }),
    "Normalize",
  );
  return [
    !known && field("Subject", h("input", { name: "subject", required: true, placeholder: "TOPIC-value" })),
    [field("Format", formats), field("Schema", schema)],
    h(
      "details",
      { open: references.value !== "" },
      h("summary", null, "More options"),
      field("References", references),
      normalize,
    ),
  ];
}

/**
 * What a passed check means.
 * @param {Page} page
 * @param {string} subject
 */
async function meaning(page, subject) {
  const known = await page.ask("subject", { subject }).catch((error) => {
    if (!(error instanceof Refusal && error.status === 404)) throw error;
  });
  if (!known || known.summary.is_deleted)
    return `The schema is valid. ${subject} has no version to compare it with.`;
  const level = known.summary.compatibility;
  if (level === "NONE")
    return `The schema is valid. It was not compared, because ${subject} has the compatibility NONE.`;
  return `The schema is compatible with ${subject} (${level}).`;
}

/**
 * @param {Page} page
 * @param {Version | null} known The version to begin with.
 */
export const registerSchema = (page, known) =>
  dialog("Check or register a schema", schemaFields(known), "Check", async (given) => {
    const subject = known?.subject ?? given.subject.trim().replace(/^:\.:/, "");
    const [schema, references] = [given.schema.trim(), referencesIn(given.references)];
    const question = { subject, format: given.format, schema, references, normalize: "normalize" in given };
    const verdict = await page.ask("check-schema", question);
    if (!verdict.is_compatible)
      throw new Error(["The schema is incompatible:", ...verdict.messages].join("\n"));
    return dialog(
      "Register this schema?",
      h("p", null, await meaning(page, subject)),
      "Register",
      async () => {
        const { id, version } = await page.ask("register-schema", question);
        notice(`The schema is version ${version} of ${subject}, with id ${id}.`);
        location.hash = subjectLink(subject, version);
      },
    );
  });

/**
 * @param {Page} page
 * @param {string | null} subject `null` for the registry's default.
 * @param {string} level
 */
export function setCompatibility(page, subject, level) {
  const [about, owner] = [h("p", { class: "soft" }), subject ?? "subjects without a level of their own"];
  const levels = choices(
    { name: "compatibility", change: () => explain() },
    Object.keys(LEVELS).map((name) => [name]),
  );
  const explain = () => show(about, LEVELS[levels.value]);
  levels.value = level;
  explain();
  const fields = [h("p", null, `For ${owner}. Now: ${level}.`), field("Compatibility", levels), about];
  return dialog("Set the compatibility", fields, "Save", async ({ compatibility }) => {
    await page.ask("set-compatibility", { subject, compatibility });
    notice(`Set the compatibility to ${compatibility}.`);
  });
}

/**
 * Soft-deletes, or removes what was soft-deleted before.
 * @param {Page} page
 * @param {Subject} now
 * @param {number | null} version `null` for all.
 */
export function deleteSchema(page, { summary, shown, versions }, version) {
  const { subject } = summary;
  const permanent = version === null ? summary.is_deleted : shown.deleted;
  const what = version === null ? `all versions of ${subject}` : `version ${version} of ${subject}`;
  const work = async () => {
    await page.ask("delete-schema", { subject, version, permanent });
    notice(`${permanent ? "Permanently deleted" : "Soft-deleted"} ${what}.`);
    const isGone = permanent && (version === null || versions.length === 1);
    location.hash = isGone
      ? "#/schemas"
      : permanent
        ? subjectLink(subject)
        : subjectLink(subject, shown.version);
  };
  if (permanent) {
    const loss =
      "Messages with a deleted schema can't be decoded any more, unless another subject has it too.";
    const preview = [h("p", null, `This permanently deletes ${what}.`), h("p", { class: "warning" }, loss)];
    return confirmByName("Delete permanently?", preview, "Delete", ["subject", subject], work);
  }
  const preview = [
    h(
      "p",
      null,
      `This soft-deletes ${what}. Stored messages can still be decoded.`,
      version === null && " The subject's settings are reset.",
    ),
    h("p", { class: "warning" }, "Producers that still use a deleted schema may fail."),
  ];
  return confirm("Delete this schema?", preview, "Delete", work);
}
