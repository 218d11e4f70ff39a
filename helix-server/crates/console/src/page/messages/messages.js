// The messages of a topic: browses, searches, follows and exports them. The address holds the search.

/** @import { Message } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column } from "../widgets/tables.js" */

import { Browser } from "./browser.js";
import { h, replace, show } from "../widgets/dom.js";
import { time } from "../widgets/format.js";
import { button, valuesOf } from "../widgets/forms.js";
import { messageLink, messagesLink, parameters, topicLink } from "../widgets/links.js";
import { extent, gaps, isSearch } from "./search.js";
import { addressOf, decodersOf, questionOf, searchForm } from "./search_form.js";
import { brief, contents, isCut, isLoading } from "./shown.js";
import { table } from "../widgets/tables.js";
import { publish } from "./writing.js";

const FOLLOW_SECONDS = 1;

/**
 * @param {string} topic
 * @returns {Column<Message>[]}
 */
const columns = (topic) => [
  { title: "Time", kind: "time", cell: (row) => time(row.timestamp_ms) },
  { title: "Partition", kind: "number partition", cell: (row) => row.partition },
  {
    title: "Offset",
    kind: "number offset",
    cell: (row) => h("a", { href: messageLink(topic, row, decodersOf(parameters())) }, row.offset),
  },
  { title: "Key", kind: "key", cell: (row) => brief(row.key) },
  {
    title: "Value",
    kind: "value",
    cell: (row) => {
      const whole = h(
        "a",
        { href: messageLink(topic, row, decodersOf(parameters())) },
        isCut(row) ? "Show the whole message" : "Open this message",
      );
      return h("details", null, h("summary", null, brief(row.value)), contents(row), h("p", null, whole));
    },
  },
];

/**
 * @param {Browser} browser
 * @param {boolean} isFollowing
 */
function statusOf(browser, isFollowing) {
  const { known, busy, question, interrupted } = browser;
  const isUnordered = known?.is_cut_short && !isSearch(question) && !isFollowing;
  const warnings = [
    ...(known ? gaps(known) : []),
    isFollowing && browser.backlog(),
    isUnordered && "Not all partitions could be read in time, so some messages may appear on a later page.",
  ];
  const text = [busy?.text, browser.outcome, known && extent(known, question)].filter(Boolean).join(" ");
  return [
    h(
      "div",
      { class: "status" },
      busy && [
        h("progress", { value: busy.part, "aria-label": "Progress" }),
        button("Stop", () => browser.stop()),
      ],
      !busy && interrupted !== null && button("Keep searching", () => browser.turn(interrupted, true)),
      h("p", { role: "status", "aria-busy": String(busy !== null || isFollowing) }, text),
    ),
    browser.problem && h("p", { class: "error", role: "alert" }, browser.problem),
    warnings.filter(Boolean).map((warning) => h("p", { class: "warning" }, warning)),
  ];
}

/** @param {Browser} browser */
function listOf(browser) {
  const { known, question } = browser;
  if (!known) return null;
  // The answers of a long search overlap in time.
  const isMixed = isSearch(question) && question.partition === null;
  const rows = isMixed
    ? known.messages.toSorted((one, other) => one.timestamp_ms - other.timestamp_ms)
    : known.messages;
  const isNewestFirst = question.start === "newest";
  const turns = [
    button("Newer", () => browser.turn(false)),
    h(
      "button",
      {
        type: "button",
        disabled: known.older === 0 && known.missing.length === 0,
        click: () => browser.turn(true),
      },
      "Older",
    ),
  ];
  const key = (/** @type {Message} */ row) => `${row.partition} ${row.offset}`;
  return [
    rows.length > 0 &&
      table("Messages", columns(question.topic), isNewestFirst ? rows.toReversed() : rows, { key }),
    h("div", { class: "pager", "data-key": "pager" }, isNewestFirst ? turns : turns.toReversed()),
  ];
}

/**
 * @param {HTMLElement} main
 * @param {Page} page
 * @param {string} topic
 */
export function messages(main, page, topic) {
  const [status, list] = [h("div", { id: "status" }), h("div", { class: "card messages", id: "messages" })];
  const render = () => {
    show(status, statusOf(browser, follow.checked));
    show(list, listOf(browser));
  };
  const begin = () => {
    browser?.stop();
    browser = new Browser(page, questionOf(topic, valuesOf(form)), render);
    browser.turn(browser.question.start === "newest");
  };
  const search = () => {
    const address = messagesLink(topic, addressOf(valuesOf(form)));
    if (address !== location.hash) history.pushState(null, "", address);
    follow.checked &&= valuesOf(form).start === "newest";
    begin();
  };
  const { form, fill } = searchForm(search);
  const change = () => {
    if (!follow.checked) return render();
    fill({ start: "newest" });
    search();
  };
  const follow = h("input", { type: "checkbox", change });
  /** @type {Browser} */
  let browser;
  const tools = [
    h("label", { class: "check" }, follow, "Follow new messages"),
    button("Export", () => browser.export()),
    page.mayChange &&
      button("Publish a message", () => publish(page, topic, () => follow.checked || begin())),
  ];
  const path = [h("a", { href: "#/topics" }, "Topics"), " / ", h("a", { href: topicLink(topic) }, topic)];
  const heading = h(
    "div",
    { class: "heading" },
    h("h1", null, "Messages"),
    h("div", { class: "tools" }, tools),
  );
  replace(main, h("p", { class: "path" }, path), heading, form, status, list);
  begin();
  page.every(FOLLOW_SECONDS, async () => {
    if (browser.isWaiting) await browser.turn(browser.question.start === "newest");
    if (follow.checked) await browser.follow();
    if (browser.known?.messages.some(isLoading)) await browser.decode();
  });
}
