// The plan for partitions without a leader.

/** @import { RecoveryRow } from "../answers.js" */
/** @import { Page } from "../page.js" */
/** @import { Column } from "../widgets/tables.js" */

import { h, marked, replace, show } from "../widgets/dom.js";
import { count } from "../widgets/format.js";
import { card, pager, table } from "../widgets/tables.js";

const SECONDS = 10;

/** @type {Column<RecoveryRow>[]} */
const COLUMNS = [
  { title: "Partition", kind: "head", cell: (row) => row.name },
  { title: "Copies", cell: (row) => row.copies.map((copy) => h("div", null, copy)) },
  { title: "Choice", cell: (row) => row.choice },
  { title: "Loss", cell: (row) => (row.is_lossless ? row.loss : marked("warning", row.loss)) },
  {
    title: "Continues at",
    kind: "number",
    cell: (row) => (row.continues_at === null ? "" : count(row.continues_at)),
  },
];

const EXPLANATION =
  "The choice and the loss apply if the missing copies stay missing. " +
  "Only the command line carries the plan out, on the machine of a node.";

/**
 * @param {HTMLElement} main
 * @param {Page} page
 */
export function recovery(main, page) {
  let number = 0;
  const [advice, groups] = [h("div", null), card("recovery")];
  const refresh = page.watch(
    SECONDS,
    "recovery",
    () => ({ page: number }),
    (now) => {
      /** @param {number} next */
      const turn = (next) => {
        number = next;
        refresh();
      };
      const steps = now.advice.map((text) => h("p", null, text));
      show(advice, steps);
      const options = {
        key: (/** @type {RecoveryRow} */ row) => row.name,
        empty: "Every partition has a leader.",
      };
      show(groups, table("Offline partitions", COLUMNS, now.groups.rows, options), pager(now.groups, turn));
    },
  );
  replace(main, h("h1", null, "Recovery"), advice, groups, h("p", { class: "soft" }, EXPLANATION));
}
