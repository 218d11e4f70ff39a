// Graphs over time, drawn by uPlot.

import { h } from "./dom.js";
import { clock, moment } from "./format.js";

/** @typedef {{ label: string, values: (number | null)[] }} Line */
/**
 * @typedef {{ times: number[], lines: Line[], isPartial?: boolean[], from: number, to: number }} Data Times
 *   are in milliseconds.
 */
/**
 * The part of uPlot that is used here.
 * @typedef {object} Plot
 * @property {(data: (number | null)[][]) => void} setData
 * @property {(size: { width: number, height: number }) => void} setSize
 * @property {(value: number, scale: string, isOnCanvas: boolean) => number} valToPos
 * @property {() => void} destroy
 * @property {CanvasRenderingContext2D} ctx
 * @property {{ top: number, height: number }} bbox
 */

/** @type {new (options: object, data: (number | null)[][], parent: HTMLElement) => Plot} */
const UPlot = Reflect.get(window, "uPlot");

const HEIGHT = 150;
const COLOURS = 6;
const FONT = "12px system-ui, sans-serif";
const POWERS = Array.from({ length: 51 }, (_, exponent) => exponent);
/** The steps between the marks of an axis. */
export const BINARY = POWERS.map((exponent) => 2 ** exponent);
const DECIMAL = POWERS.slice(0, 15).flatMap((exponent) => [1, 2, 5].map((digit) => digit * 10 ** exponent));

/** A colour of the style sheet, which differs between light and dark. @param {string} name */
const colour = (name) => () => getComputedStyle(document.body).getPropertyValue(`--${name}`);

/** The places of values without a neighbour, which no line would show. @param {(number | null)[]} values */
const isolated = (values) =>
  values.flatMap((value, at) =>
    value !== null && (values[at - 1] ?? values[at + 1] ?? null) === null ? [at] : [],
  );

export class Graph {
  /** @type {Plot | null} */
  #plot = null;
  /** @type {Data} */
  #data = { times: [], lines: [], from: 0, to: 1 };
  #frame = h("div", null);

  /**
   * @param {string} title
   * @param {(value: number) => string} format
   * @param {AbortSignal} end
   */
  constructor(title, format, end, steps = DECIMAL) {
    this.format = format;
    this.steps = steps;
    this.element = h("figure", { class: "card graph" }, h("figcaption", null, title), this.#frame);
    const sizes = new ResizeObserver(() => this.#plot?.setSize(this.#size()));
    sizes.observe(this.#frame);
    const redraw = () => this.#plot && this.#create();
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", redraw, { signal: end });
    end.addEventListener("abort", () => {
      sizes.disconnect();
      this.#plot?.destroy();
    });
  }

  #size() {
    return { width: this.#frame.clientWidth, height: HEIGHT };
  }

  /** @param {Data} data */
  draw(data) {
    const labels = (/** @type {Data} */ of) => of.lines.map((line) => line.label).join();
    const isSame = labels(data) === labels(this.#data);
    this.#data = data;
    if (this.#plot && isSame) this.#plot.setData(this.#columns());
    else this.#create();
  }

  #columns() {
    return [this.#data.times, ...this.#data.lines.map((line) => line.values)];
  }

  #create() {
    this.#plot?.destroy();
    this.#plot = new UPlot(this.#options(), this.#columns(), this.#frame);
  }

  #options() {
    const grid = { stroke: colour("grid"), width: 1 };
    const axis = { stroke: colour("soft"), font: FONT, grid, ticks: { show: false } };
    /** @type {(text: (value: number) => string) => (plot: Plot, marks: number[]) => string[]} */
    const marks = (text) => (_, all) => all.map(text);
    /** @type {(plot: Plot, low: number, high: number | null) => number[]} */
    const fromZero = (_, __, high) => [0, Math.max(1.1 * (high ?? 0), 2)];
    const minutes = (/** @type {number} */ millis) => clock(millis).replace(/:00$/, "");
    const series = this.#data.lines.map(({ label }, at) => ({
      label,
      stroke: colour(`line-${at % COLOURS}`),
      width: 2,
      points: {
        show: false,
        size: 4,
        fill: colour(`line-${at % COLOURS}`),
        filter: () => isolated(this.#data.lines[at].values),
      },
      value: this.#legend(this.format, () => this.#data.lines[at].values),
    }));
    return {
      ...this.#size(),
      ms: 1,
      padding: [8, 22, 0, 0],
      cursor: { y: false, drag: { x: false }, sync: { key: "time" } },
      scales: { x: { range: () => [this.#data.from, this.#data.to] }, y: { range: fromZero } },
      axes: [
        { ...axis, size: 26, space: 70, values: marks(minutes) },
        { ...axis, size: 72, space: 28, incrs: this.steps, values: marks(this.format) },
      ],
      series: [{ label: "Time", value: this.#legend(moment, () => this.#data.times) }, ...series],
      hooks: { drawClear: [(/** @type {Plot} */ plot) => this.#shade(plot)] },
    };
  }

  /**
   * The legend has the values under the pointer, or else the latest.
   * @param {(value: number) => string} format
   * @param {() => (number | null)[]} values
   * @returns {(plot: Plot, value: unknown, line: number, at: number | null) => string}
   */
  #legend(format, values) {
    return (_, __, ___, at) => {
      const value = values().at(at ?? -1) ?? null;
      return value === null ? "no data" : format(value);
    };
  }

  /** Marks the times for which a node's numbers are missing. @param {Plot} plot */
  #shade(plot) {
    const { times, isPartial = [], from } = this.#data;
    const x = (/** @type {number} */ millis) => Math.round(plot.valToPos(Math.max(millis, from), "x", true));
    plot.ctx.save();
    plot.ctx.fillStyle = colour("shade")();
    times.forEach((millis, at) => {
      const left = x(times[at - 1] ?? millis);
      if (isPartial[at]) plot.ctx.fillRect(left, plot.bbox.top, x(millis) - left, plot.bbox.height);
    });
    plot.ctx.restore();
  }
}
