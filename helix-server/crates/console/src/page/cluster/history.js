// The past hour of the whole cluster.

/** @import { History, Moment } from "../answers.js" */
/** @import { Page } from "../page.js" */

import { h, show } from "../widgets/dom.js";
import { eventList, silence } from "./events.js";
import { about, bytes, count, duration } from "../widgets/format.js";
import { BINARY, Graph } from "../widgets/graph.js";
import { card } from "../widgets/tables.js";

/** @typedef {[string, (moment: Moment) => number | null | undefined][]} Lines */

const SECONDS = 5;
const EVENTS = 6;
/** The graphs of a young cluster are at least this wide. */
const LEAST_MS = 120_000;

/**
 * A line for each node that has had a value, whether or not it is still in the cluster.
 * @param {"produce_p99_us" | "log_bytes"} name
 * @returns {(moments: Moment[]) => Lines}
 */
const byNode = (name) => (moments) =>
  [...new Set(moments.flatMap((moment) => Object.keys(moment.log_bytes)))]
    .sort((one, other) => Number(one) - Number(other))
    .map((node) => [`Node ${node}`, (moment) => moment[name][node]]);

/**
 * @type {{ title: string, format: (value: number) => string, steps?: number[],
 *   lines: (moments: Moment[]) => Lines }[]}
 */
const GRAPHS = [
  { title: "Messages per second", format: about, lines: () => [["Written", (it) => it.records_in]] },
  {
    title: "Bytes per second",
    format: bytes,
    steps: BINARY,
    lines: () => [
      ["Written", (it) => it.bytes_in],
      ["Read", (it) => it.bytes_out],
    ],
  },
  { title: "Produce latency (99th percentile)", format: duration, lines: byNode("produce_p99_us") },
  { title: "Consumer lag", format: count, lines: () => [["Behind committed offsets", (it) => it.lag]] },
  {
    title: "Unhealthy partitions",
    format: count,
    lines: () => [
      ["Under-replicated", (it) => it.under_replicated],
      ["No leader", (it) => it.without_leader],
    ],
  },
  { title: "Log size on disk", format: bytes, steps: BINARY, lines: byNode("log_bytes") },
];

/**
 * The moments, with a gap wherever no node has a sample.
 * @param {History} past
 * @returns {[number, Moment | null][]}
 */
const withGaps = ({ moments, interval_ms: interval }) =>
  moments.flatMap((moment, at) => {
    const isAfterGap = at > 0 && moment.at_ms - moments[at - 1].at_ms > interval;
    /** @type {[number, Moment | null][]} */
    const both = [
      [moment.at_ms - interval, null],
      [moment.at_ms, moment],
    ];
    return both.slice(isAfterGap ? 0 : 1);
  });

/**
 * Graphs and the latest events.
 * @param {Page} page
 */
export function past(page) {
  const graphs = GRAPHS.map(({ title, format, steps }) => new Graph(title, format, page.signal, steps));
  const frame = h(
    "div",
    { class: "graphs", hidden: true },
    graphs.map((graph) => graph.element),
  );
  const [note, recent] = [h("p", { class: "soft" }), card("events")];
  page.watch(
    SECONDS,
    "history",
    () => ({ max_events: EVENTS }),
    (now) => {
      const all = withGaps(now);
      const [times, isPartial] = [all.map(([millis]) => millis), all.map(([, it]) => it?.is_partial ?? true)];
      frame.hidden = all.length === 0;
      const shaded = isPartial.includes(true) && "Shaded: at least one node's numbers are missing. ";
      show(note, frame.hidden && "The first samples take up to 20 seconds. ", shaded, silence(now));
      show(recent, eventList(now.events));
      if (frame.hidden) return;
      const to = times[times.length - 1];
      GRAPHS.forEach((graph, at) => {
        const lines = graph.lines(now.moments).map(([label, value]) => ({
          label,
          values: all.map(([, moment]) => (moment && value(moment)) ?? null),
        }));
        graphs[at].draw({ times, lines, isPartial, from: Math.min(times[0], to - LEAST_MS), to });
      });
    },
  );
  const more = h("a", { href: "#/events" }, "All events");
  const heading = h("div", { class: "heading" }, h("h2", null, "Recent events"), more);
  return [h("h2", null, "The past hour"), frame, note, heading, recent];
}
