// A page that is open: it asks the node again while someone looks, and says when what it shows is old.

/** @import { Answers, Welcome } from "./answers.js" */

import { ask, NO_RESPONSE, Refusal } from "./api.js";
import { byId, h, show } from "./widgets/dom.js";
import { moment, sentence } from "./widgets/format.js";

/** How soon work is tried again after an outage, and after a refusal that will most likely stay. */
const RETRY_SECONDS = 2;
const REFUSED_SECONDS = 10;

/** Everything that a page has begun ends with it. */
export class Page {
  #end = new AbortController();
  #logIn;
  /** Why each piece of work has failed. @type {Map<unknown, string>} */
  #problems = new Map();
  /** When the page last had all that it asked for. @type {number | null} */
  #currentAt = null;
  /** @type {Welcome | null} */
  welcome = null;

  /** @param {(refusal: Refusal) => void} logIn Called when the user's login has ended. */
  constructor(logIn) {
    this.#logIn = logIn;
    this.#explain();
  }

  get signal() {
    return this.#end.signal;
  }

  get mayChange() {
    return this.welcome?.may_change ?? false;
  }

  end() {
    this.#end.abort();
    this.#problems.clear();
    this.#explain();
    for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  }

  /**
   * @template {keyof Answers} Call
   * @param {Call} call
   * @param {object} question
   * @param {AbortSignal[]} signals
   */
  ask(call, question = {}, ...signals) {
    return ask(call, question, this.signal, ...signals);
  }

  /**
   * Does the work now and again after each pause, while the page is visible. Returns a function that does it
   * at once.
   * @param {number} seconds
   * @param {() => Promise<void>} work
   */
  every(seconds, work) {
    let [timer, isWanted, isRunning] = [0, false, false];
    const run = async () => {
      clearTimeout(timer);
      isWanted = true;
      if (isRunning || document.hidden) return;
      isRunning = true;
      let pause = seconds;
      while (isWanted && !this.signal.aborted) {
        isWanted = false;
        pause = (await this.#attempt(work)) ?? seconds;
      }
      isRunning = false;
      if (!this.signal.aborted) timer = setTimeout(run, 1000 * pause);
    };
    document.addEventListener("visibilitychange", run, { signal: this.signal });
    this.signal.addEventListener("abort", () => clearTimeout(timer));
    // The caller may still have to set up what the work uses.
    queueMicrotask(run);
    return run;
  }

  /**
   * Returns the seconds until the next attempt if this one fails.
   * @param {() => Promise<void>} work
   */
  async #attempt(work) {
    try {
      await work();
      this.#problems.delete(work);
      return null;
    } catch (error) {
      const refusal = error instanceof Refusal ? error : null;
      if (refusal?.status === 401 && !this.signal.aborted) this.#logIn(refusal);
      const advice =
        refusal?.status === NO_RESPONSE ? " Retrying; you can also open another node's console." : "";
      this.#problems.set(work, sentence(error) + advice);
      return refusal?.isPassing ? RETRY_SECONDS : REFUSED_SECONDS;
    } finally {
      if (!this.signal.aborted) this.#explain();
    }
  }

  /** Has the page say that what it shows is current now. */
  refreshed() {
    if (this.#problems.size === 0) this.#currentAt = Date.now();
  }

  #explain() {
    const problems = [...new Set(this.#problems.values())];
    const since = this.#currentAt === null ? "" : ` What you see is from ${moment(this.#currentAt)}.`;
    show(byId("problem"), problems.length > 0 && h("p", null, problems.join(" "), since));
    document.body.classList.toggle("stale", problems.length > 0);
  }

  /**
   * Asks a question again and again, and shows each answer. Returns a function that asks at once.
   * @template {keyof Answers} Call
   * @param {number} seconds
   * @param {Call} call
   * @param {() => object} question
   * @param {(answer: Answers[Call]) => void} render
   */
  watch(seconds, call, question, render) {
    return this.every(seconds, async () => {
      render(await this.ask(call, question()));
      this.refreshed();
    });
  }
}
