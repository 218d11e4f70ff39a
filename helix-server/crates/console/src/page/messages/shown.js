// Keys, values and headers. What is cut off says so.

/** @import { Message, Shown } from "../answers.js" */

import { h, marked } from "../widgets/dom.js";
import { bytes, indented } from "../widgets/format.js";

const KINDS = {
  null: "null",
  text: "text",
  json: "JSON",
  number: "big-endian number",
  bytes: "hexadecimal",
};

/** Marks what is not certain, or not what the user has chosen. @param {Shown} shown */
function doubt({ problem, rival }) {
  if (problem) return h("span", { class: "warning", title: problem }, "not decoded: ");
  return rival && h("span", { class: "warning", title: `It could be ${rival}.` }, "guess: ");
}

/** One line, which the style sheet shortens to the room that it has. @param {Shown} shown */
export function brief(shown) {
  if (shown.kind === "null") return marked("soft", "null");
  const schema =
    shown.schema && !shown.schema.format && shown.kind === "bytes" && `schema ${shown.schema.id}: `;
  return shown.text === ""
    ? marked("soft", "empty")
    : [doubt(shown), schema && marked("soft", schema), shown.text, shown.is_cut && "…"];
}

/** @param {Shown} shown */
function about({ kind, size, schema }) {
  const format = schema?.format ?? KINDS[kind];
  return [format, schema?.message, schema && `schema ID ${schema.id}`, kind !== "null" && bytes(size)]
    .filter(Boolean)
    .join(", ");
}

/**
 * @param {string} title
 * @param {Shown} shown
 */
const part = (title, shown) => [
  h("h3", null, `${title} `, marked("soft", about(shown))),
  [shown.problem, shown.schema?.problem].map(
    (why) => why && h("p", { class: "warning" }, `Not decoded: ${why}.`),
  ),
  shown.rival && h("p", { class: "warning" }, `This is a guess. It could be ${shown.rival}.`),
  shown.text !== "" &&
    h(
      "pre",
      { "aria-label": title, tabindex: 0 },
      shown.kind === "json" ? indented(shown.text) : shown.text,
      shown.is_cut && "…",
    ),
];

/** @param {Message} message */
export const isCut = ({ key, value, headers }) =>
  [key, value, ...headers.flat()].some((shown) => shown.is_cut);

/** Whether the registry may still decode it. @param {Message} message */
export const isLoading = ({ key, value }) => Boolean(key.schema?.is_loading || value.schema?.is_loading);

/** All of a message that the node has sent. @param {Message} message */
export function contents({ key, value, headers }) {
  const list = headers.map(([name, header]) => [h("dt", null, brief(name)), h("dd", null, brief(header))]);
  return [
    part("Key", key),
    part("Value", value),
    list.length > 0 && [h("h3", null, "Headers"), h("dl", { class: "headers" }, list)],
  ];
}
