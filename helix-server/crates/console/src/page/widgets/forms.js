// Fields, buttons and dialogs.

/** @import { Attributes, Child } from "./dom.js" */

import { NO_RESPONSE, Refusal } from "../api.js";
import { byId, h, show } from "./dom.js";
import { ZONE, sentence } from "./format.js";

/** @typedef {Record<string, string>} Values */

const NOTICE_MS = 15_000;
let noticeTimer = 0;

/**
 * @param {string} label
 * @param {HTMLElement} input
 */
export const field = (label, input) => h("label", null, label, input);

/**
 * @param {string} text
 * @param {() => unknown} click
 * @param {string} [kind]
 */
export const button = (text, click, kind) => h("button", { type: "button", class: kind, click }, text);

/**
 * @param {Attributes} attributes
 * @param {string[][]} all Values, each with its text if that differs.
 */
export const choices = (attributes, all) =>
  h(
    "select",
    attributes,
    all.map(([value, text]) => h("option", { value }, text ?? value)),
  );

/** @param {HTMLFormElement} form */
export const valuesOf = (form) =>
  Object.fromEntries([...new FormData(form)].map(([name, it]) => [name, String(it)]));

/** The number in a field that may be empty. @param {string | undefined} text */
export const optional = (text) => (text ? Number(text) : null);

/**
 * A choice of a place in a topic, with fields for the offset and the time that appear when they are needed.
 * @param {string} label
 * @param {string[][]} all
 */
export function placeFields(label, all) {
  const offset = h("input", { name: "offset", type: "number", min: 0, required: true });
  const time = h("input", { name: "time", type: "datetime-local", step: 1, required: true });
  const start = choices({ name: "start", required: true, change: () => arrange() }, all);
  const fields = [field(label, start), field("Offset", offset), field(`Time (${ZONE})`, time)];
  const arrange = () => {
    fields[1].hidden = offset.disabled = start.value !== "offset";
    fields[2].hidden = time.disabled = start.value !== "time";
  };
  arrange();
  return { fields, arrange };
}

/** The place that those fields name, as the node wants it. @param {Values} values */
export function placeOf({ start, offset, time }) {
  if (start === "offset") return { offset: Number(offset) };
  return start === "time" ? { time: new Date(time).getTime() } : start;
}

/** Says for a while what a change has done. @param {Child[]} text */
export function notice(...text) {
  clearTimeout(noticeTimer);
  show(
    byId("notice"),
    h(
      "p",
      null,
      text,
      " ",
      button("Dismiss", () => show(byId("notice")), "plain"),
    ),
  );
  noticeTimer = setTimeout(() => show(byId("notice")), NOTICE_MS);
}

/**
 * A form in a dialog. It stays open if `submit` fails or returns `false`. Resolves to whether it was submitted.
 * @param {string} title
 * @param {Child} fields
 * @param {string} action
 * @param {(values: Values) => Promise<boolean | void>} submit
 * @returns {Promise<boolean>}
 */
export function dialog(title, fields, action, submit, kind = "main") {
  const problem = h("p", { class: "error", role: "alert", hidden: true });
  // The second click of a double click may hit the next dialog.
  const click = (/** @type {Event} */ event) =>
    event instanceof MouseEvent && event.detail > 1 && event.preventDefault();
  const done = h("button", { class: kind, click }, action);
  const cancel = button("Cancel", () => box.close());
  /** @param {Event} event */
  const send = async (event) => {
    event.preventDefault();
    cancel.disabled = done.disabled = problem.hidden = true;
    try {
      if ((await submit(valuesOf(form))) !== false) box.close("done");
    } catch (error) {
      const isOpen = error instanceof Refusal && error.status === NO_RESPONSE;
      problem.textContent = sentence(error) + (isOpen ? " The change may or may not have been made." : "");
      problem.hidden = false;
      // Escape closes the dialog, but doesn't stop a change.
      if (!box.open && error instanceof Refusal) notice(problem.textContent);
    }
    cancel.disabled = done.disabled = false;
  };
  const form = h("form", { submit: send }, fields, problem, h("div", { class: "tools" }, cancel, done));
  const box = h("dialog", { "aria-label": title }, h("h2", null, title), form);
  // Without a field to fill in, one more Enter must not be enough.
  cancel.autofocus = !form.querySelector("input, select, textarea");
  document.body.append(box);
  box.showModal();
  return new Promise((resolve) => {
    box.onclose = () => {
      box.remove();
      resolve(box.returnValue === "done");
    };
  });
}

/**
 * Shows what will change, and asks before it does something that can't be undone.
 * @param {string} title
 * @param {Child} preview
 * @param {string} action
 * @param {(values: Values) => Promise<void>} work
 */
export const confirm = (title, preview, action, work) => dialog(title, preview, action, work, "danger");

/**
 * The same for a loss of data: the user has to type a name.
 * @param {string} title
 * @param {Child} preview
 * @param {string} action
 * @param {[string, string]} named A kind of thing, and its name.
 * @param {() => Promise<void>} work
 */
export function confirmByName(title, preview, action, [kind, name], work) {
  const typed = h("input", { required: true, autocomplete: "off" });
  return confirm(title, [preview, field(`Type the ${kind}'s name to confirm`, typed)], action, async () => {
    if (typed.value !== name) throw new Error("The name doesn't match.");
    await work();
  });
}
