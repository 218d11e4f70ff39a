// What a list of messages covers. The node answers one question at a time; this puts the answers together.

/** @import { Edges, Messages } from "../answers.js" */
/** @import { Page } from "../page.js" */

import { h } from "../widgets/dom.js";
import { count, plural, sentence } from "../widgets/format.js";

/**
 * @typedef {{ topic: string, start: unknown, search: string, scope: string, partition: number | null,
 *   uncommitted: boolean, conditions: { scope: string, search: string }[], from_ms: number | null,
 *   until_ms: number | null, key_decoder?: string, value_decoder?: string }} Question
 */

/** Whether it leaves out some messages. @param {Question} question */
export const isSearch = (question) =>
  [question, ...question.conditions].some((it) => it.search) ||
  (question.from_ms ?? question.until_ms) !== null;

/** Characters of a file. The browser has to hold all of it. */
const MAX_EXPORTED = 256 << 20;
const EXPORT_STEP = 5000;
/** So many of the messages that are too large are named. */
const MAX_NAMED = 5;

/**
 * The offsets between two sets of edges, in the partitions that both know.
 * @param {Edges} lower
 * @param {Edges} upper
 */
export const between = (lower, upper) =>
  Object.entries(upper).reduce(
    (sum, [at, edge]) => sum + (lower[at] >= 0 ? Math.max(edge - lower[at], 0) : 0),
    0,
  );

/**
 * An answer together with the one that continues it.
 * @template One
 * @param {Messages<One>} known
 * @param {Messages<One>} more
 * @param {boolean} isBackwards
 * @returns {Messages<One>}
 */
export function joined(known, more, isBackwards) {
  const [older, newer] = isBackwards ? [more, known] : [known, more];
  const undecoded = more.undecoded ?? known.undecoded;
  return {
    ...more,
    messages: [...older.messages, ...newer.messages],
    before: older.before,
    older: older.older,
    positions: newer.positions,
    newer: newer.newer,
    searched: known.searched + more.searched,
    unreadable: known.unreadable + more.unreadable,
    too_large: [...known.too_large, ...more.too_large],
    undecoded: undecoded && [(known.undecoded?.[0] ?? 0) + (more.undecoded?.[0] ?? 0), undecoded[1]],
  };
}

/**
 * The same with only the newest messages.
 * @param {Messages} known
 * @param {number} most
 * @returns {Messages}
 */
export function trimmed(known, most) {
  const dropped = known.messages.slice(0, -most);
  const before = {
    ...known.before,
    ...Object.fromEntries(dropped.map((it) => [it.partition, it.offset + 1])),
  };
  return {
    ...known,
    messages: known.messages.slice(-most),
    before,
    older: known.older + between(known.before, before),
  };
}

/**
 * How far reading has got towards one end.
 * @param {Messages<unknown>} known
 * @param {boolean} isBackwards
 */
export function progress(known, isBackwards) {
  const done = between(known.before, known.positions);
  return done / Math.max(done + (isBackwards ? known.older : known.newer), 1);
}

/**
 * What the list holds, and what lies outside of it.
 * @param {Messages} known
 * @param {Question} question
 */
export function extent(
  {
    messages,
    older,
    newer,
    searched,
    missing,
    held_back: heldBack,
    unreadable,
    undecoded,
    too_large: tooLarge,
  },
  question,
) {
  const rest = [older > 0 && `${count(older)} older`, newer > 0 && `${count(newer)} newer`]
    .filter(Boolean)
    .join(" and ");
  const isWhole =
    !rest && !undecoded && missing.length === 0 && heldBack === 0 && unreadable + tooLarge.length === 0;
  const place = question.partition === null ? "the whole topic" : "the whole partition";
  const all = (question.from_ms ?? question.until_ms) === null ? place : "this range of time";
  if (!isSearch(question))
    return `${plural(messages.length, "message")}. ${rest ? `Not shown: ${rest}.` : isWhole ? `That is ${all}.` : ""}`;
  const matches = plural(messages.length, "match", "matches");
  if (isWhole) return `${matches} in ${all} (${plural(searched, "message")}).`;
  return `${matches} in ${plural(searched, "message")}. ${rest && `Not searched: ${rest}.`}`;
}

/** What the answers have had to leave out. @param {Messages<unknown>} known */
export const gaps = ({ missing, held_back: heldBack, unreadable, undecoded, too_large: tooLarge }) => [
  ...missing.map(sentence),
  ...tooLarge.slice(0, MAX_NAMED).map((one) => one.reason),
  ...(tooLarge.length > MAX_NAMED ? [`${count(tooLarge.length)} messages are too large in all.`] : []),
  ...(heldBack > 0 ? [`An open transaction holds back ${plural(heldBack, "more offset")}.`] : []),
  ...(unreadable > 0
    ? [`${plural(unreadable, "batch is", "batches are")} corrupt or too large to read.`]
    : []),
  ...(undecoded
    ? [`Up to ${plural(undecoded[0], "message")} couldn't be searched in full: ${undecoded[1]}.`]
    : []),
];

/**
 * Has the browser download lines as a file.
 * @param {string} name
 * @param {string[]} lines
 */
export function save(name, lines) {
  const href = URL.createObjectURL(
    new Blob(
      lines.map((line) => `${line}\n`),
      { type: "application/jsonl" },
    ),
  );
  h("a", { href, download: `${name}.jsonl` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/**
 * Saves all messages that a question finds, the oldest first. Returns what to tell the user.
 * @param {Page} page
 * @param {Question} question
 * @param {AbortSignal} stop
 * @param {(lines: number, part: number) => void} report
 */
export async function exportAll(page, question, stop, report) {
  const forwards = {
    ...question,
    start: question.start === "newest" ? "oldest" : question.start,
    limit: EXPORT_STEP,
  };
  /** @type {string[][]} */
  const parts = [];
  let known = /** @type {Messages<string> | null} */ (null);
  let [lines, size] = [0, 0];
  while (!known?.is_end && size < MAX_EXPORTED) {
    /** @type {Messages<string>} */
    const { messages, ...rest } = await page.ask(
      "export",
      { ...forwards, positions: known?.positions },
      stop,
    );
    parts.push(messages);
    [lines, size] = [lines + messages.length, messages.reduce((sum, line) => sum + line.length, size)];
    known = known ? joined(known, { ...rest, messages: [] }, false) : { ...rest, messages: [] };
    report(lines, progress(known, false));
  }
  const lacking = [
    ...(known ? gaps(known) : []),
    ...(known?.is_end ? [] : ["The rest is too much for a browser: use helix-server consume --json."]),
  ];
  save(lacking.length > 0 ? `${question.topic}-partial` : question.topic, parts.flat());
  return [`Exported ${plural(lines, "message")}.`, ...lacking].join(" ");
}
