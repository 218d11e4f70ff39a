// One message, whole.

/** @import { Message } from "../answers.js" */
/** @import { Page } from "../page.js" */

import { h, replace, show } from "../widgets/dom.js";
import { count, sentence, time } from "../widgets/format.js";
import { button, valuesOf } from "../widgets/forms.js";
import { messageLink, messagesLink, parameters, topicLink } from "../widgets/links.js";
import { save } from "./search.js";
import { decoderFields, decodersOf } from "./search_form.js";
import { contents, isCut, isLoading } from "./shown.js";
import { publishAgain } from "./writing.js";

const RETRY_SECONDS = 1;

/**
 * @param {string} topic
 * @param {{ partition: number, offset: number }} place
 * @returns {HTMLFormElement}
 */
function decoderForm(topic, place) {
  const change = () => {
    location.hash = messageLink(topic, place, decodersOf(valuesOf(form)));
  };
  const form = h("form", { class: "tools" }, decoderFields(change));
  return form;
}

/**
 * @param {HTMLElement} main
 * @param {Page} page
 * @param {string} topic
 * @param {string[]} parts
 */
export function message(main, page, topic, ...[, partition, offset]) {
  const [place, decoders] = [
    { partition: Number(partition), offset: Number(offset) },
    decodersOf(parameters()),
  ];
  const question = {
    topic,
    partition: place.partition,
    start: { offset: place.offset },
    limit: 1,
    ...decoders,
  };
  const body = h("div", { id: "message" }, h("p", { class: "soft loading" }, "Loading…"));
  const around = messagesLink(topic, {
    partition,
    start: "offset",
    offset,
    uncommitted: "true",
    ...decoders,
  });
  /** @param {Message} found */
  const download = async (found) => {
    const { messages, too_large: tooLarge } = await page.ask("export", {
      ...question,
      start: { offset: found.offset },
      uncommitted: true,
    });
    if (tooLarge.length > 0) return show(body, h("p", { class: "warning" }, tooLarge[0].reason));
    save(`${topic}-${partition}-${found.offset}`, messages);
  };
  /**
   * @param {Message} found
   * @param {boolean} isCommitted
   */
  const render = (found, isCommitted) => [
    found.offset !== Number(offset) &&
      h(
        "p",
        { class: "warning" },
        `Offset ${offset} has no message: it was deleted, or is a transaction marker. This is the next one.`,
      ),
    !isCommitted &&
      h(
        "p",
        { class: "warning" },
        "Its transaction was aborted or is still open, or an open one precedes it.",
      ),
    h(
      "dl",
      { class: "facts" },
      Object.entries({
        Partition: partition,
        Offset: count(found.offset),
        Time: time(found.timestamp_ms),
      }).map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value))),
    ),
    h(
      "div",
      { class: "tools" },
      h("a", { class: "button", href: around }, "Browse from here"),
      button("Export", () =>
        download(found).catch((error) => show(body, h("p", { class: "error" }, sentence(error)))),
      ),
      page.mayChange && button("Publish again", () => publishAgain(page, topic, found)),
    ),
    h(
      "div",
      { class: "card whole" },
      contents(found),
      isCut(found) &&
        h("p", { class: "warning" }, "It is too long to show in full. The export has all of it."),
    ),
  ];
  let isDone = false;
  page.every(RETRY_SECONDS, async () => {
    if (isDone) return;
    if (!/^\d+ \d+$/.test(`${partition} ${offset}`))
      throw new Error("The address needs numbers for the partition and the offset.");
    const [all, committed] = await Promise.all([
      page.ask("messages", { ...question, whole: true, uncommitted: true }),
      page.ask("messages", question),
    ]);
    const [found] = all.messages;
    if (all.missing.length > 0) throw new Error(all.missing.join("; "));
    const none =
      all.unreadable > 0
        ? "This message is corrupt or too large to read."
        : (all.too_large[0]?.reason ?? "There is no message at this offset or after it.");
    const isRead = found && all.unreadable === 0;
    show(body, isRead ? render(found, committed.messages[0]?.offset === found.offset) : h("p", null, none));
    isDone = !found || !isLoading(found);
  });
  const path = [
    h("a", { href: topicLink(topic) }, topic),
    " / ",
    h("a", { href: messagesLink(topic) }, "Messages"),
  ];
  replace(
    main,
    h("p", { class: "path" }, path),
    h("h1", null, `Offset ${offset} of ${topic}-${partition}`),
    decoderForm(topic, place),
    body,
  );
}
