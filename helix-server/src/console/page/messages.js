// Browses, searches, follows and writes messages.

import { choices, dialog, field, h, show } from "./dom.js";
import { bytes, count, plural, time } from "./format.js";
import { link } from "./topics.js";

const FOLLOW_SECONDS = 1;
/** Messages that stay on the page while it follows new ones. */
const MAX_SHOWN = 500;
const STARTS = [
  ["newest", "Newest"],
  ["oldest", "Oldest"],
  ["offset", "From an offset"],
  ["time", "From a time"],
];

function pretty(shown) {
  if (shown.kind !== "json" || shown.is_cut) return shown.text;
  // Numbers beyond 2^53 would change, so such a text stays as it is.
  return /\d{16}/.test(shown.text) ? shown.text : JSON.stringify(JSON.parse(shown.text), null, 2);
}

function brief(shown) {
  if (shown.kind === "null") return h("span", { class: "soft" }, "null");
  const text = shown.text.length > 160 ? `${shown.text.slice(0, 160)}…` : shown.text;
  return text === "" ? h("span", { class: "soft" }, "empty") : text;
}

const about = (shown) => `${shown.kind}, ${bytes(shown.size)}`;

function content(message, load) {
  const value = h("pre", null, pretty(message.value));
  const more =
    message.value.is_cut &&
    h(
      "button",
      {
        type: "button",
        click: async (event) => {
          event.target.disabled = true;
          const whole = await load();
          if (whole) value.textContent = pretty(whole.value);
        },
      },
      `Show all ${bytes(message.value.size)}`,
    );
  const headers = message.headers.map(([name, header]) => [
    h("dt", null, name.text),
    h("dd", null, brief(header)),
  ]);
  return h(
    "details",
    null,
    h("summary", null, brief(message.value)),
    h("p", { class: "soft" }, `Value: ${about(message.value)}. Key: ${about(message.key)}.`),
    value,
    more,
    headers.length > 0 && [h("p", { class: "soft" }, "Headers"), h("dl", null, headers)],
  );
}

function write(topic, page, refresh) {
  const fields = [
    field("Key (empty: none)", h("input", { name: "key" })),
    field("Value", h("textarea", { name: "value" })),
    field("Headers, one NAME=VALUE in each line", h("textarea", { name: "headers" })),
    field("Partition (empty: chosen by the key)", h("input", { name: "partition", type: "number", min: 0 })),
  ];
  dialog("Write a message", fields, "Write", async (values) => {
    const lines = values.headers
      .split("\n")
      .map((line) => line.trim())
      .filter(Boolean);
    if (lines.some((line) => !line.includes("=")))
      throw new Error("Each header needs a name, = and a value.");
    await page.ask("produce", {
      topic,
      key: values.key === "" ? null : values.key,
      value: values.value,
      partition: values.partition === "" ? null : Number(values.partition),
      headers: Object.fromEntries(
        lines.map((line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)]),
      ),
    });
    refresh();
  });
}

/** What the fields ask for. */
function questionOf(topic, form) {
  const values = Object.fromEntries(new FormData(form));
  const start = {
    newest: "newest",
    oldest: "oldest",
    offset: { offset: Number(values.offset) },
    time: { time: new Date(values.time).getTime() },
  }[values.start];
  if (values.start === "time" && Number.isNaN(start.time)) throw new Error("Choose a date and a time.");
  return {
    topic,
    start,
    search: values.search,
    uncommitted: "uncommitted" in values,
    partition: values.partition === "" ? null : Number(values.partition),
  };
}

export function messages(main, page, topic) {
  const body = h("tbody", { id: "messages" });
  const status = h("p", { class: "soft", role: "status" });
  const next = h("button", { type: "button", name: "next", hidden: true, click: () => more() }, "Read on");
  const follow = h("input", { type: "checkbox", name: "follow" });
  const uncommitted = h("input", {
    type: "checkbox",
    name: "uncommitted",
    checked: new URLSearchParams(location.hash.split("?")[1]).get("uncommitted") === "true",
    change: () => {
      history.replaceState(null, "", link(topic, "messages") + (uncommitted.checked ? "?uncommitted=true" : ""));
      restart();
    },
  });
  const offset = field("Offset", h("input", { name: "offset", type: "number", min: 0, value: 0 }));
  const since = field("Time", h("input", { name: "time", type: "datetime-local", step: 1 }));
  const start = choices({ name: "start", change: () => arrange() }, STARTS);
  const arrange = () => {
    offset.hidden = start.value !== "offset";
    since.hidden = start.value !== "time";
  };
  let question = { topic, start: "newest" };
  let searched = 0;

  const load = (message) => async () => {
    const exact = {
      topic,
      partition: message.partition,
      start: { offset: message.offset },
      limit: 1,
      whole: true,
      uncommitted: question.uncommitted,
    };
    let found = null;
    await page.attempt(async () => {
      found = (await page.ask("messages", exact)).messages.find((one) => one.offset === message.offset);
    });
    return found;
  };
  const row = (message) =>
    h(
      "tr",
      null,
      h("td", { class: "number" }, time(message.timestamp_ms)),
      h("td", { class: "number" }, message.partition),
      h("td", { class: "number" }, message.offset),
      h("td", { class: "text" }, brief(message.key)),
      h("td", { class: "content" }, content(message, load(message))),
    );

  async function ask() {
    const asked = question;
    const answer = await page.ask("messages", asked);
    // The user may have asked for something else meanwhile.
    if (asked !== question) return;
    question = { ...asked, positions: answer.positions };
    searched += answer.searched;
    body.append(...answer.messages.map(row));
    while (follow.checked && body.children.length > MAX_SHOWN) body.firstElementChild.remove();
    next.hidden = answer.is_end || follow.checked;
    next.textContent = asked.search ? "Search on" : "Read on";
    const notes = [
      asked.search && `${plural(searched, "message")} searched`,
      answer.is_end && "this is the end",
      answer.held_back > 0 && `an open transaction holds back ${plural(answer.held_back, "more offset")}`,
      answer.unreadable > 0 && `${count(answer.unreadable)} batches can't be shown`,
      ...answer.missing,
    ];
    const text = [plural(body.children.length, "message"), ...notes.filter(Boolean)].join("; ");
    if (status.textContent !== text) status.textContent = text;
  }
  const more = () => page.attempt(ask);
  const restart = () =>
    page.attempt(async () => {
      question = questionOf(topic, form);
      searched = 0;
      show(body);
      await ask();
    });
  const submit = (event) => {
    event.preventDefault();
    restart();
  };
  const form = h(
    "form",
    { class: "tools", submit },
    field("Begin", start),
    offset,
    since,
    field("Partition", h("input", { name: "partition", type: "number", min: 0, placeholder: "all" })),
    field("Only with this text", h("input", { name: "search", type: "search" })),
    h("button", { class: "main" }, "Show"),
    h("label", { class: "check" }, follow, "Follow new messages"),
    h("label", { class: "check" }, uncommitted, "Include aborted and open transactions"),
  );
  const add =
    page.welcome.may_change &&
    h("button", { type: "button", name: "write", click: () => write(topic, page, more) }, "Write a message");
  const head = ["Time", "Partition", "Offset", "Key", "Value"].map((title) =>
    h("th", { scope: "col" }, title),
  );
  arrange();
  show(
    main,
    h("p", { class: "path" }, h("a", { href: link(topic) }, `Topic ${topic}`)),
    h("h1", null, "Messages"),
    form,
    add,
    status,
    h(
      "div",
      { class: "card" },
      h(
        "div",
        { class: "scroll", role: "region", tabindex: 0, "aria-label": "Messages" },
        h("table", { class: "messages" }, h("thead", null, h("tr", null, head)), body),
      ),
    ),
    h("p", null, next),
  );
  restart();
  page.every(FOLLOW_SECONDS, async () => {
    if (!follow.checked) return false;
    await ask();
    return true;
  });
}
