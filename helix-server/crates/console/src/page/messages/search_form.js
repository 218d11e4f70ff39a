// The form that says which messages to show, and how. The address of the page holds its values.

/** @import { Values } from "../widgets/forms.js" */
/** @import { Question } from "./search.js" */

import { h } from "../widgets/dom.js";
import { ZONE, local } from "../widgets/format.js";
import { button, choices, field, optional, placeFields, placeOf, valuesOf } from "../widgets/forms.js";
import { parameters } from "../widgets/links.js";

const STARTS = [
  ["newest", "Newest"],
  ["oldest", "Oldest"],
  ["offset", "An offset"],
  ["time", "A time"],
];
/** Where a search looks, each with an example. */
const SCOPES = [
  ["text", "Anywhere", "text in the key, value or headers"],
  ["key", "Key", "the exact key"],
  ["header", "Header", "name or name=value"],
  ["field", "JSON field", "customer.id=42"],
];
const DECODERS = Object.entries({
  auto: "Automatic",
  text: "Text",
  json: "JSON",
  hex: "Hexadecimal",
  short: "Short",
  integer: "Integer",
  long: "Long",
  float: "Float",
  double: "Double",
  uuid: "UUID",
  schema: "Schema",
});
/** The numbers of the conditions after the first. */
const FURTHER = [2, 3, 4, 5, 6, 7, 8];
const TIMES = ["time", "from", "until"];
/** The address leaves these out. @type {Values} */
const DEFAULTS = { scope: "text", start: "newest", key_decoder: "auto", value_decoder: "auto" };

/** @param {string} chosen */
const example = (chosen) => SCOPES.find(([scope]) => scope === chosen)?.[2] ?? "";

/** The decoders that are chosen among these values. @param {Values} values */
export const decodersOf = (values) =>
  Object.fromEntries(
    Object.entries(values).filter(([name, value]) => name.endsWith("_decoder") && value !== DEFAULTS[name]),
  );

/**
 * A choice for keys and one for values, set as in the address.
 * @param {() => void} change
 */
export const decoderFields = (change) =>
  Object.entries({ key_decoder: "Read keys as", value_decoder: "Read values as" }).map(([name, label]) => {
    const select = choices({ name, change }, DECODERS);
    select.value = parameters()[name] ?? DEFAULTS[name];
    return field(label, select);
  });

/**
 * Rows for further conditions, and the button that adds one.
 * @param {() => void} search
 */
function furtherConditions(search) {
  const [rows, free] = [h("div", null), new Set(FURTHER)];
  /** @param {number} number */
  const add = (number, chosen = DEFAULTS.scope) => {
    const text = h("input", { name: `search${number}`, type: "search", "aria-label": `Condition ${number}` });
    const change = () => (text.placeholder = example(scope.value));
    /** @type {HTMLSelectElement} */
    const scope = choices({ name: `scope${number}`, "aria-label": `Scope ${number}`, change }, SCOPES);
    const remove = () => {
      row.remove();
      free.add(number);
      more.disabled = false;
      search();
    };
    const row = h("div", { class: "tools condition" }, "and", scope, text, button("Remove", remove));
    rows.append(row);
    free.delete(number);
    [scope.value, more.disabled] = [chosen, free.size === 0];
    change();
    return text;
  };
  /** @type {HTMLButtonElement} */
  const more = button("Add a condition", () => add(Math.min(...free)).focus());
  const given = parameters();
  FURTHER.filter((number) => given[`search${number}`]).forEach((number) =>
    add(number, given[`scope${number}`]),
  );
  return { rows, more };
}

/** Fields for the start and the end, behind a button unless the address has one. */
function rangeFields() {
  const fields = Object.entries({ from: "Not before", until: "Before" }).map(([name, label]) =>
    field(`${label} (${ZONE})`, h("input", { name, type: "datetime-local", step: 1 })),
  );
  const { from, until } = parameters();
  const row = h("div", { class: "tools", hidden: !from && !until }, fields);
  /** @type {HTMLButtonElement} */
  const open = button("Limit the time", () => {
    [row.hidden, open.hidden] = [false, true];
    fields[0].focus();
  });
  open.hidden = !row.hidden;
  return { row, open };
}

/**
 * The form, with the values of the address.
 * @param {() => void} search
 */
export function searchForm(search) {
  const [further, range] = [furtherConditions(search), rangeFields()];
  const text = h("input", { name: "search", type: "search", "aria-label": "Search for" });
  const place = placeFields("Start from", STARTS);
  const hint = () => (text.placeholder = example(valuesOf(form).scope));
  const change = () => {
    hint();
    text.focus();
  };
  const scopes = SCOPES.map(([value, title]) =>
    h(
      "label",
      null,
      h("input", { type: "radio", name: "scope", value, checked: value === "text", change }),
      title,
    ),
  );
  /** @type {HTMLInputElement} */
  const uncommitted = h("input", {
    type: "checkbox",
    name: "uncommitted",
    value: "true",
    change: () => form.requestSubmit(),
  });
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    search();
  };
  const form = h(
    "form",
    { submit, role: "search" },
    h(
      "div",
      { class: "tools" },
      h("div", { class: "scopes", role: "radiogroup", "aria-label": "Search in" }, scopes),
      text,
      h("button", { class: "main" }, "Search"),
      further.more,
      range.open,
    ),
    further.rows,
    range.row,
    h(
      "div",
      { class: "tools" },
      place.fields,
      field("Partition", h("input", { name: "partition", type: "number", min: 0, placeholder: "all" })),
      decoderFields(() => form.requestSubmit()),
      h("label", { class: "check" }, uncommitted, "Include aborted and open transactions"),
    ),
  );
  /** @param {Values} values */
  const fill = (values) => {
    for (const [name, value] of Object.entries(values)) {
      const input = form.elements.namedItem(name);
      if (input === uncommitted) uncommitted.checked = value === "true";
      else if (input) Reflect.set(input, "value", TIMES.includes(name) ? local(Number(value)) : value);
    }
    place.arrange();
    hint();
  };
  fill(parameters());
  return { form, fill };
}

/**
 * @param {string} topic
 * @param {Values} values
 * @returns {Question}
 */
export const questionOf = (topic, values) => ({
  topic,
  start: placeOf({ ...DEFAULTS, ...values, start: values.start || "newest" }),
  search: values.search,
  scope: values.scope,
  conditions: FURTHER.map((number) => ({
    scope: values[`scope${number}`],
    search: values[`search${number}`],
  })).filter((it) => it.search),
  from_ms: values.from ? Date.parse(values.from) : null,
  until_ms: values.until ? Date.parse(values.until) : null,
  ...decodersOf(values),
  partition: optional(values.partition),
  uncommitted: "uncommitted" in values,
});

/** A link works in other time zones too. @param {Values} values */
export function addressOf(values) {
  const given = Object.entries(values).filter(([name, value]) => value !== "" && DEFAULTS[name] !== value);
  return Object.fromEntries(
    given.map(([name, value]) => [name, TIMES.includes(name) ? String(Date.parse(value)) : value]),
  );
}
