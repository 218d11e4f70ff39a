// Shows the page that the address names.

/** @import { Welcome } from "./answers.js" */

import { access } from "./access.js";
import { ask } from "./api.js";
import { disks } from "./cluster/disks.js";
import { byId, h, replace, show } from "./widgets/dom.js";
import { events } from "./cluster/events.js";
import { sentence } from "./widgets/format.js";
import { button, field, notice, valuesOf } from "./widgets/forms.js";
import { group } from "./groups/group.js";
import { groups } from "./groups/groups.js";
import { message } from "./messages/message.js";
import { messages } from "./messages/messages.js";
import { overview } from "./cluster/overview.js";
import { Page } from "./page.js";
import { quotas } from "./quotas.js";
import { recovery } from "./cluster/recovery.js";
import { groupSettings, nodeSettings } from "./configs.js";
import { subject, subjects } from "./subjects/subjects.js";
import { topic } from "./topics/topic.js";
import { topics } from "./topics/topics.js";

/** @typedef {(main: HTMLElement, page: Page, ...parts: string[]) => void} View */

const WELCOME_SECONDS = 3;
/** The form says this by itself. */
const NO_LOGIN = "log in first";
const main = byId("main");
/** @type {Page | null} */
let current = null;

/** @param {Error} [refusal] Why the last login no longer counts. */
function logIn(refusal) {
  current?.end();
  const reason = refusal && refusal.message !== NO_LOGIN ? sentence(refusal) : "";
  const wrong = h("p", { class: "error", role: "alert", hidden: reason === "" }, reason);
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    try {
      await ask("login", valuesOf(form));
      open();
    } catch (error) {
      [wrong.textContent, wrong.hidden] = [sentence(error), false];
    }
  };
  const name = h("input", { name: "user", autocomplete: "username", required: true });
  const password = h("input", {
    name: "password",
    type: "password",
    autocomplete: "current-password",
    required: true,
  });
  const fields = [field("User", name), field("Password", password)];
  const form = h("form", { submit }, fields, wrong, h("button", { class: "main" }, "Log in"));
  const hint = h("p", { class: "soft" }, "Use the same user and password as for Kafka clients.");
  for (const id of ["who", "cut-off", "notice"]) show(byId(id));
  const signOn = h("div", null);
  replace(main, h("section", { class: "card login" }, h("h1", null, "Log in"), signOn, hint, form));
  name.focus();
  void offerSignOn(signOn);
}

/** @param {HTMLElement} place */
async function offerSignOn(place) {
  const start = await ask("sign-on").catch(() => null);
  if (start === null) return;
  const query = new URLSearchParams({ return: location.hash.startsWith("#/") ? `/${location.hash}` : "/#/" });
  const link = h("a", { class: "button", href: `${start}?${query}` }, "Sign in with your company's login");
  replace(place, h("p", null, link));
}

async function logOut() {
  try {
    const next = await ask("logout");
    logIn();
    if (next !== null) location.assign(next);
  } catch (error) {
    notice(`You may still be logged in. ${sentence(error)}`);
  }
}

/** @param {Welcome} welcome */
function greet(welcome) {
  show(
    byId("who"),
    h("span", { class: "node" }, `Node ${welcome.node}, version ${welcome.release}`),
    welcome.user && [h("span", null, welcome.user), button("Log out", logOut, "plain")],
  );
  const warning = `Node ${welcome.node} can't reach a majority of the nodes. What it shows may be old or incomplete.`;
  show(byId("cut-off"), welcome.is_cut_off && h("p", null, warning));
}

/**
 * @param {string[]} parts
 * @returns {[View, string]}
 */
function viewOf([kind, name, part, partition, offset]) {
  if (kind === "topics" && offset) return [message, `Message ${offset} of ${name}-${partition}`];
  if (kind === "topics" && part === "messages") return [messages, `Messages in ${name}`];
  if (kind === "topics") return name ? [topic, `Topic ${name}`] : [topics, "Topics"];
  if (kind === "groups" && part === "settings") return [groupSettings, `Settings of group ${name}`];
  if (kind === "groups") return name ? [group, `Group ${name}`] : [groups, "Consumer groups"];
  if (kind === "schemas") return name ? [subject, `Subject ${name}`] : [subjects, "Schemas"];
  if (kind === "nodes" && /^(\d{1,10}|all)$/.test(name)) return [nodeSettings, "Node settings"];
  if (kind === "quotas") return [quotas, "Quotas"];
  if (kind === "disks") return [disks, "Disks"];
  if (kind === "recovery") return [recovery, "Recovery"];
  if (kind === "events") return [events, "Events"];
  if (kind === "access") return [access, "Access"];
  return [overview, "Cluster"];
}

/** The parts of the address between `#/` and `?`. */
function address() {
  try {
    const [path] = location.hash.split("?");
    return path.replace(/^#\/?/, "").split("/").filter(Boolean).map(decodeURIComponent);
  } catch {
    return [];
  }
}

/** @param {Event} [event] */
function open(event) {
  current?.end();
  const parts = address();
  const [view, title] = viewOf(parts);
  for (const link of document.querySelectorAll("#pages a")) {
    link.ariaCurrent = link.getAttribute("href") === `#/${parts[0] ?? ""}` ? "page" : null;
  }
  document.title = `${title} – Helix`;
  // Nothing of the last page stays, even if the node never answers.
  replace(main, h("h1", null, title), h("p", { class: "soft loading" }, "Loading…"));
  const page = new Page(logIn);
  current = page;
  page.every(WELCOME_SECONDS, async () => {
    const isFirst = page.welcome === null;
    page.welcome = await page.ask("welcome");
    greet(page.welcome);
    if (!isFirst) return;
    view(main, page, ...parts.slice(1));
    // Someone who follows a link with a screen reader hears the new page.
    if (event && !main.contains(document.activeElement)) main.focus({ preventScroll: true });
  });
}

// The address names the page, so this link can't be a normal one.
byId("skip").addEventListener("click", (event) => {
  event.preventDefault();
  main.focus();
});
addEventListener("hashchange", open);
open();
