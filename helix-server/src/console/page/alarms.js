// What needs the attention of an operator.

import { h, show } from "./dom.js";

/** @typedef {{ level: string, title: string, advice: string, command: string | null }} Alarm */

/** @param {Alarm} alarm */
const item = (alarm) =>
  h(
    "li",
    { class: alarm.level },
    h("strong", null, `${alarm.level === "error" ? "Error" : "Warning"}: ${alarm.title}`),
    h("p", null, alarm.advice),
    alarm.command && h("pre", null, alarm.command),
  );

/**
 * A section, and the function that shows alarms in it.
 * @param {HTMLElement | null} none What it shows without any.
 * @returns {[HTMLElement, (all: Alarm[]) => void]}
 */
export function alarms(none = null) {
  const section = h("section", { "aria-label": "Alarms", "aria-live": "polite", id: "alarms" });
  let said = "";
  /** @param {Alarm[]} all */
  const update = (all) => {
    // A screen reader reads alarms aloud only when they change.
    if (JSON.stringify(all) === said) return;
    said = JSON.stringify(all);
    show(section, all.length === 0 ? none : h("ul", { class: "alarms" }, all.map(item)));
  };
  return [section, update];
}
