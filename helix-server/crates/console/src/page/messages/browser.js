// Reads pages of messages, searches and follows. It holds what the list shows, and draws nothing itself.

/** @import { Message, Messages } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Question } from "./search.js" */

import { Refusal } from "../api.js";
import { count, plural, sentence } from "../widgets/format.js";
import { between, exportAll, isSearch, joined, progress, trimmed } from "./search.js";
import { isLoading } from "./shown.js";

const PAGE = 50;
const INVALID = 400;
/** Messages that following adds at a time, and that it keeps. */
const FOLLOW_STEP = 200;
const MAX_FOLLOWED = 500;

export class Browser {
  /** What the list shows; `null` before the first answer. @type {Messages | null} */
  known = null;
  /** The work in progress. @type {{ text: string, part: number, stop: AbortController } | null} */
  busy = null;
  /** What came of the last work. */
  outcome = "";
  problem = "";
  /** The first page has failed, but may work soon. */
  isWaiting = false;
  /** The direction of a search that was stopped before its page was full. @type {boolean | null} */
  interrupted = null;
  /** Messages that following has jumped over. */
  skipped = 0;

  /**
   * @param {Page} page
   * @param {Question} question
   * @param {() => void} render
   */
  constructor(page, question, render) {
    this.page = page;
    this.question = question;
    this.render = render;
  }

  stop() {
    this.busy?.stop.abort();
  }

  /**
   * @param {string} text
   * @param {(busy: NonNullable<Browser["busy"]>) => Promise<void>} work
   */
  async #run(text, work) {
    this.stop();
    const busy = { text, part: 0, stop: new AbortController() };
    [this.busy, this.outcome, this.problem, this.interrupted] = [busy, "", "", null];
    if (!this.isWaiting) this.render();
    this.isWaiting = false;
    try {
      await work(busy);
    } catch (error) {
      if (this.busy === busy && busy.stop.signal.aborted) this.outcome = "Stopped.";
      else if (this.busy === busy) this.problem = sentence(error);
      // Asking the same again would not help.
      if (error instanceof Refusal && error.status === INVALID) this.interrupted = null;
      this.isWaiting = this.known === null && error instanceof Refusal && error.isPassing;
    }
    if (this.busy === busy) this.busy = null;
    this.render();
  }

  /**
   * Reads the first page, or the next one in a direction. The current page stays until there is something to
   * replace it, or with `isAdding` for good.
   * @param {boolean} isBackwards
   */
  turn(isBackwards, isAdding = false) {
    const isSearching = isSearch(this.question);
    return this.#run(isSearching ? "Searching…" : "Loading…", async (busy) => {
      let isReplacing = !isAdding;
      this.interrupted = isSearching ? isBackwards : null;
      for (let isFull = false; !isFull;) {
        const { known } = this;
        const edges = known && (isBackwards ? { before: known.before } : { positions: known.positions });
        const limit = PAGE - (isReplacing ? 0 : (known?.messages.length ?? 0) % PAGE);
        const answer = await this.page.ask(
          "messages",
          { ...this.question, ...edges, limit },
          busy.stop.signal,
        );
        const isNew = known === null || (isReplacing && answer.messages.length + answer.too_large.length > 0);
        this.known = isNew ? answer : joined(known, answer, isBackwards);
        isReplacing &&= !isNew;
        isFull = answer.is_end || !isSearching || answer.messages.length >= limit;
        busy.part = progress(this.known, isBackwards);
        this.render();
      }
      this.interrupted = null;
      if (isReplacing && this.known?.is_end && this.known.missing.length === 0)
        this.outcome = `There are no ${isBackwards ? "older" : "newer"} ${isSearching ? "matches" : "messages"}.`;
    });
  }

  export() {
    return this.#run("Exporting…", async (busy) => {
      this.outcome = await exportAll(this.page, this.question, busy.stop.signal, (lines, part) => {
        [busy.text, busy.part] = [`Exporting… ${plural(lines, "message")} so far.`, part];
        this.render();
      });
    });
  }

  /** Adds new messages. A list that can't keep up jumps to the newest, and a search falls behind. */
  async follow() {
    const { known, question } = this;
    if (known === null || this.busy) return;
    const more = await this.page.ask("messages", {
      ...question,
      positions: known.positions,
      limit: FOLLOW_STEP,
    });
    const isBehind = !more.is_end && !isSearch(question);
    const newest =
      isBehind && (await this.page.ask("messages", { ...question, start: "newest", limit: FOLLOW_STEP }));
    // The user may have turned the page meanwhile.
    if (known !== this.known || this.busy) return;
    if (newest) this.skipped += between(known.positions, newest.before);
    this.known = newest || trimmed(joined(known, more, false), MAX_FOLLOWED);
    this.render();
  }

  /** What following has missed. */
  backlog() {
    const behind = this.known?.newer ?? 0;
    if (behind > 0)
      return `Falling behind: ${plural(behind, "newer message is", "newer messages are")} waiting.`;
    return (
      this.skipped > 0 &&
      `Messages arrive faster than the page can show them: ${count(this.skipped)} skipped so far.`
    );
  }

  /** Asks again for the messages whose schemas the node didn't have yet. */
  async decode() {
    for (const message of this.known?.messages.filter(isLoading) ?? []) {
      const { partition, offset } = message;
      const { topic, key_decoder, value_decoder } = this.question;
      const exact = {
        topic,
        key_decoder,
        value_decoder,
        partition,
        start: { offset },
        limit: 1,
        uncommitted: true,
      };
      /** @type {Message | undefined} */
      const again = (await this.page.ask("messages", exact)).messages[0];
      if (again?.offset !== offset) continue;
      if (isLoading(again)) break;
      Object.assign(message, again);
    }
    this.render();
  }
}
