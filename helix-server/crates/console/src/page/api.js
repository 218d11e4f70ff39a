// Asks the node.

/** @import { Answers } from "./answers.js" */

/** A node that hangs looks like one that is down after this time. Changes may take 10 seconds. */
const TIMEOUT_MS = 12_000;
/** The status of a question that got no response. */
export const NO_RESPONSE = 0;

/** The node has refused a question, or hasn't responded. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} reason
   */
  constructor(status, reason) {
    super(reason);
    this.status = status;
  }

  /** Whether the same question may soon have an answer. */
  get isPassing() {
    return this.status === NO_RESPONSE || this.status >= 500;
  }
}

/**
 * Asks a question and returns the answer.
 * @template {keyof Answers} Call
 * @param {Call} call
 * @param {object} question
 * @param {AbortSignal[]} signals They end the wait, for example when the user leaves the page.
 * @returns {Promise<Answers[Call]>}
 */
export async function ask(call, question = {}, ...signals) {
  let response, text;
  try {
    response = await fetch(`/console/api/${call}`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify(question),
      signal: AbortSignal.any([...signals, AbortSignal.timeout(TIMEOUT_MS)]),
    });
    text = await response.text();
  } catch (error) {
    if (signals.some((signal) => signal.aborted)) throw error;
    throw new Refusal(NO_RESPONSE, "this node isn't responding");
  }
  if (response.ok) return JSON.parse(text);
  const isExplained = response.headers.get("Content-Type") === "application/json";
  throw new Refusal(
    response.status,
    isExplained ? JSON.parse(text).error : `the request failed with ${response.status}`,
  );
}
