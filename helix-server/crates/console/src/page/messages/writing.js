// Writes messages: new ones, and copies of stored ones.

/** @import { Message, Written } from "../answers.js" */
/** @import { Page } from "../page.js" */

import { h } from "../widgets/dom.js";
import { dialog, field, notice, optional } from "../widgets/forms.js";
import { messageLink } from "../widgets/links.js";

/**
 * @param {string} topic
 * @param {Written} written
 */
const tell = (topic, written) =>
  notice(
    "Published at ",
    h(
      "a",
      { href: messageLink(topic, written) },
      `offset ${written.offset} of ${topic}-${written.partition}`,
    ),
    ".",
  );

/** @param {string} text */
function headersOf(text) {
  const lines = text
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);
  if (lines.some((line) => !line.includes("="))) throw new Error("Write each header as NAME=VALUE.");
  const headers = Object.fromEntries(lines.map((line) => line.split(/=(.*)/, 2)));
  if (Object.keys(headers).length < lines.length) throw new Error("Each header needs a different name.");
  return headers;
}

/**
 * @param {Page} page
 * @param {string} topic
 * @param {() => void} refresh
 */
export function publish(page, topic, refresh) {
  const fields = [
    field("Key", h("input", { name: "key", placeholder: "none" })),
    field("Value", h("textarea", { name: "value" })),
    field("Headers (one NAME=VALUE per line)", h("textarea", { name: "headers" })),
    field(
      "Partition",
      h("input", { name: "partition", type: "number", min: 0, placeholder: "chosen by the key" }),
    ),
    h(
      "details",
      null,
      h("summary", { class: "more" }, "Encode JSON with a schema"),
      ["key", "value"].map((side) =>
        field(
          `Subject for the ${side}`,
          h("input", { name: `${side}_subject`, placeholder: `such as ${topic}-${side}` }),
        ),
      ),
    ),
  ];
  dialog("Publish a message", fields, "Publish", async ({ key, value, headers, partition, ...subjects }) => {
    const message = {
      topic,
      key: key || null,
      key_subject: subjects.key_subject.trim() || null,
      value_subject: subjects.value_subject.trim() || null,
      value,
      partition: optional(partition),
      headers: headersOf(headers),
    };
    tell(topic, await page.ask("produce", message));
    refresh();
  });
}

/**
 * @param {Page} page
 * @param {string} topic
 * @param {Message} message
 */
export function publishAgain(page, topic, { partition, offset }) {
  const fields = [
    h(
      "p",
      null,
      `This writes a copy of offset ${offset} of ${topic}-${partition}, with the same key, value and headers and a new timestamp. Consumers will get it as a new message.`,
    ),
    field("To topic", h("input", { name: "to", required: true, value: topic })),
  ];
  dialog("Publish this message again?", fields, "Publish", async ({ to }) => {
    tell(to, await page.ask("republish", { topic, partition, offset, to_topic: to }));
  });
}
