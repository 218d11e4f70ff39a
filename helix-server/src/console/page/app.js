// Shows the page that the address names, and asks the node again while someone looks.

import { ask, Refusal } from "./api.js";
import { field, h, show } from "./dom.js";
import { group, groups } from "./groups.js";
import { messages } from "./messages.js";
import { overview } from "./overview.js";
import { topic, topics } from "./topics.js";

const main = document.getElementById("main");
const problem = document.getElementById("problem");
let current = null;

function explain(text) {
  problem.hidden = !text;
  if (problem.textContent !== text) problem.textContent = text ?? "";
}

/** A page that is open. Everything that it has begun ends with it. */
class Page {
  #end = new AbortController();

  constructor(welcome) {
    this.welcome = welcome;
  }

  end() {
    this.#end.abort();
  }

  ask(call, question) {
    return ask(call, question, this.#end.signal);
  }

  /**
   * Does the work now and again after each pause, while the page is visible. Returns a function that does it
   * at once.
   */
  every(seconds, work) {
    const { signal } = this.#end;
    let timer;
    let again = false;
    let isRunning = false;
    const run = async () => {
      clearTimeout(timer);
      if (signal.aborted || document.hidden) return;
      if (isRunning) {
        again = true;
        return;
      }
      isRunning = true;
      do {
        again = false;
        await this.attempt(work);
      } while (again && !signal.aborted);
      isRunning = false;
      if (!signal.aborted) timer = setTimeout(run, 1000 * seconds);
    };
    document.addEventListener("visibilitychange", run, { signal });
    signal.addEventListener("abort", () => clearTimeout(timer));
    run();
    return run;
  }

  /** Does something, and explains why if it fails. Work that returns `false` had nothing to do. */
  async attempt(work) {
    try {
      if ((await work()) !== false && !this.#end.signal.aborted) explain(null);
    } catch (error) {
      if (this.#end.signal.aborted) return;
      if (error instanceof Refusal && error.status === 401) logIn();
      else explain(error.message);
    }
  }
}

function logIn() {
  current?.end();
  const wrong = h("p", { class: "error", role: "alert", hidden: true });
  const submit = async (event) => {
    event.preventDefault();
    try {
      await ask("login", Object.fromEntries(new FormData(event.target)));
      await open();
    } catch (error) {
      wrong.textContent = error.message;
      wrong.hidden = false;
    }
  };
  const name = h("input", { name: "user", autocomplete: "username", required: true });
  const password = h("input", {
    name: "password",
    type: "password",
    autocomplete: "current-password",
    required: true,
  });
  show(document.getElementById("who"));
  show(
    main,
    h(
      "section",
      { class: "card login" },
      h("h1", null, "Log in"),
      h("p", { class: "soft" }, "Users and rights are the same as for Kafka clients."),
      h(
        "form",
        { submit },
        field("User", name),
        field("Password", password),
        wrong,
        h("button", { class: "main" }, "Log in"),
      ),
    ),
  );
  name.focus();
}

function greet(welcome) {
  const leave = async () => {
    await ask("logout").catch(() => null);
    logIn();
  };
  show(
    document.getElementById("who"),
    h("span", { class: "node" }, `Node ${welcome.node}, release ${welcome.release}`),
    welcome.user && [
      h("span", null, welcome.user),
      h("button", { class: "plain", type: "button", click: leave }, "Log out"),
    ],
  );
}

function viewOf(parts) {
  const [kind, name, part] = parts;
  if (kind === "topics" && part === "messages") return [messages, `Messages of ${name}`];
  if (kind === "topics") return name ? [topic, `Topic ${name}`] : [topics, "Topics"];
  if (kind === "groups") return name ? [group, `Group ${name}`] : [groups, "Groups"];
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

async function open(event) {
  current?.end();
  const parts = address();
  const [view, title] = viewOf(parts);
  for (const link of document.querySelectorAll("#pages a")) {
    const isCurrent = link.getAttribute("href") === `#/${parts[0] ?? ""}`;
    if (isCurrent) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  document.title = `${title} – Helix`;
  const page = new Page(null);
  current = page;
  await page.attempt(async () => {
    page.welcome = await page.ask("welcome");
    if (page !== current) return;
    greet(page.welcome);
    view(main, page, ...parts.slice(1));
    // Whoever follows a link with a screen reader hears the new page.
    if (event) main.focus({ preventScroll: true });
  });
}

// The address names the page, so this link can't be a normal one.
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  main.focus();
});
addEventListener("hashchange", open);
open();
