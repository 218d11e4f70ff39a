// Changes of a topic. Each shows what it will do before it does it.

/** @import { Config, Groups, Topic } from "./answers.js" */
/** @import { Page } from "./page.js" */

import { h, show } from "./dom.js";
import { count, plural } from "./format.js";
import { choices, confirm, dialog, field, notice } from "./forms.js";
import { messageCount } from "./topics.js";

/** Settings whose change can delete messages. */
const DELETING = /^(retention\.|cleanup\.policy|delete\.retention\.|min\.compaction\.)/;

/**
 * A bare number gets the unit at the end of the setting's name.
 * @param {string} name
 * @param {string | null} value
 */
function spelled(name, value) {
  const unit = /\.(ms|bytes)$/.exec(name)?.[1];
  return unit && /^\d+$/.test(value ?? "") ? `${value} ${unit}` : value || "empty";
}

/**
 * @param {Page} page
 * @param {Topic} topic
 * @param {Config | null} chosen
 * @param {() => void} refresh
 */
export function changeSetting(page, topic, chosen, refresh) {
  const text = (/** @type {Config} */ config) => config.with_unit ?? config.value ?? "";
  const [value, about] = [
    h("input", { name: "value", placeholder: "cluster default" }),
    h("p", { class: "soft" }),
  ];
  const names = choices(
    { name: "name", change: () => choose() },
    topic.configs.map((config) => [config.name]),
  );
  const current = () => topic.configs[names.selectedIndex];
  const choose = () => {
    value.value = current()?.is_own ? text(current()) : "";
    show(about, current() && `${current().about.replaceAll("`", "")} Now: ${text(current()) || "empty"}.`);
  };
  names.value = chosen?.name ?? "retention.ms";
  choose();
  const hint = h("p", { class: "soft" }, "Durations and sizes can have units, such as 7d or 1GiB.");
  dialog(
    "Change a setting",
    [field("Setting", names), about, field("New value", value), hint],
    "Preview",
    async (given) => {
      const wanted = given.value.trim() || null;
      const question = { topic: topic.name, configs: { [given.name]: wanted } };
      const [stored] = await page.ask("alter-topic", { ...question, preview: true });
      const plain = spelled(given.name, stored);
      const next =
        wanted === null ? "the cluster's default" : stored === wanted ? plain : `${wanted} (${plain})`;
      const preview = [
        h(
          "p",
          null,
          `${given.name} of ${topic.name} will change from ${spelled(given.name, text(current()))} to ${next}.`,
        ),
        DELETING.test(given.name) && h("p", { class: "warning" }, "This can permanently delete messages."),
      ];
      return confirm("Change this setting?", preview, "Change", async () => {
        await page.ask("alter-topic", question);
        notice(`Changed ${given.name}.`);
        refresh();
      });
    },
  );
}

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

/**
 * @param {Page} page
 * @param {Topic} topic
 * @param {Groups | null} readers
 */
export function deleteTopic(page, topic, readers) {
  const groups = readers?.rows
    .slice(0, 5)
    .map((row) => row.group)
    .join(", ");
  const preview = [
    h(
      "p",
      null,
      `${topic.name} will be permanently deleted, with all its messages (`,
      messageCount(topic),
      ").",
    ),
    readers &&
      groups &&
      h("p", { class: "warning" }, `It is read by ${plural(readers.total, "group")}, including ${groups}.`),
    (!readers || readers.missing.length > 0) &&
      h("p", { class: "warning" }, "Not all of its consumers are known."),
    field(
      "Type the topic's name to confirm",
      h("input", { name: "topic", required: true, autocomplete: "off" }),
    ),
  ];
  confirm("Delete this topic?", preview, "Delete", async (given) => {
    if (given.topic !== topic.name) throw new Error("The name doesn't match.");
    await page.ask("delete-topic", { topic: topic.name });
    notice(`Deleted topic ${topic.name}.`);
    location.hash = "#/topics";
  });
}
