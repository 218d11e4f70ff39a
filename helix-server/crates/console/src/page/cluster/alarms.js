// What needs the attention of an operator.

/** @import { Alarm, Link } from "../answers.js" */
/** @import { Child } from "../widgets/dom.js" */

import { h, show } from "../widgets/dom.js";
import { groupLink, messageLink } from "../widgets/links.js";

/** @param {Link} link */
function anchor(link) {
  if (link.to === "message") return h("a", { href: messageLink(link.topic, link) }, "Show the message");
  if (link.to === "disks") return h("a", { href: "#/disks" }, "See what fills the disk");
  if (link.to === "recovery") return h("a", { href: "#/recovery" }, "See the plan");
  return location.hash !== groupLink(link.group) && h("a", { href: groupLink(link.group) }, "Open the group");
}

/** @param {Alarm} alarm */
const item = (alarm) =>
  h(
    "li",
    { class: alarm.level, "data-key": alarm.title },
    h("strong", null, `${alarm.level === "error" ? "Error" : "Warning"}: ${alarm.title}`),
    h("p", null, alarm.advice),
    alarm.command && h("pre", null, alarm.command),
    alarm.links.length > 0 && h("p", { class: "links" }, alarm.links.map(anchor)),
  );

/**
 * A section, and the function that shows alarms in it.
 * @param {() => Child} none What it shows without any.
 * @returns {[HTMLElement, (all: Alarm[]) => void]}
 */
export function alarms(none = () => null) {
  const section = h("section", { "aria-label": "Alarms", "aria-live": "polite", id: "alarms" });
  return [
    section,
    (all) => show(section, all.length === 0 ? none() : h("ul", { class: "alarms" }, all.map(item))),
  ];
}
