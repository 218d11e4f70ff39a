// Changes of a topic. Each shows what it will do before it does it.

/** @import { Groups, Topic } from "../answers.js" */
/** @import { Page } from "../page.js" */

import { h } from "../widgets/dom.js";
import { count, plural } from "../widgets/format.js";
import { confirm, confirmByName, dialog, field, notice } from "../widgets/forms.js";
import { isTiered, messageCount } from "./topics.js";

/**
 * @param {Page} page
 * @param {Topic} topic
 * @param {() => void} refresh
 */
export function addPartitions(page, topic, refresh) {
  const total = h("input", { name: "total", type: "number", min: topic.partitions + 1, required: true });
  dialog(
    "Add partitions",
    field(`New total (now ${count(topic.partitions)})`, total),
    "Preview",
    async (given) => {
      const question = { topic: topic.name, partitions: Number(given.total) };
      await page.ask("add-partitions", { ...question, preview: true });
      const preview = [
        h(
          "p",
          null,
          `${topic.name} will grow from ${count(topic.partitions)} to ${plural(question.partitions, "partition")}.`,
        ),
        h(
          "p",
          { class: "warning" },
          "Partitions can't be removed, and existing keys may map to different partitions from now on.",
        ),
      ];
      return confirm("Add these partitions?", preview, "Add", async () => {
        await page.ask("add-partitions", question);
        notice(`${topic.name} now has ${plural(question.partitions, "partition")}.`);
        refresh();
      });
    },
  );
}

/** @param {Groups | null} readers */
function affected(readers) {
  const groups = readers?.rows
    .slice(0, 5)
    .map((row) => row.group)
    .join(", ");
  return [
    readers &&
      groups &&
      h("p", { class: "warning" }, `It is read by ${plural(readers.total, "group")}, including ${groups}.`),
    (!readers || readers.missing.length > 0) &&
      h("p", { class: "warning" }, "Not all of its consumers are known."),
  ];
}

/**
 * @param {Page} page
 * @param {Topic} topic
 * @param {Groups | null} readers
 */
export function emptyTopic(page, topic, readers) {
  const preview = [
    h(
      "p",
      null,
      `All messages of ${topic.name} (`,
      messageCount(topic),
      ") will be permanently deleted, with those that arrive until you confirm.",
    ),
    h(
      "p",
      null,
      "The topic and its settings stay. Consumer groups that are behind follow their auto.offset.reset. ",
      "Open transactions lose the messages that they have written so far.",
      isTiered(topic) && " Its objects in object storage are deleted one to two hours later.",
    ),
    affected(readers),
  ];
  return confirmByName("Empty this topic?", preview, "Empty", ["topic", topic.name], async () => {
    await page.ask("empty-topic", { topic: topic.name });
    notice(`Emptied topic ${topic.name}.`);
  });
}

/**
 * @param {Page} page
 * @param {Topic} topic
 * @param {Groups | null} readers
 */
export function deleteTopic(page, topic, readers) {
  const loss = [
    `${topic.name} will be permanently deleted, with all its messages (`,
    messageCount(topic),
    ").",
  ];
  const preview = [h("p", null, loss), affected(readers)];
  confirmByName("Delete this topic?", preview, "Delete", ["topic", topic.name], async () => {
    await page.ask("delete-topic", { topic: topic.name });
    notice(`Deleted topic ${topic.name}.`);
    location.hash = "#/topics";
  });
}
