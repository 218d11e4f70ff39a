// Client quotas.

/** @import { Entity, EntityName, QuotaRow } from "./answers.js" */
/** @import { Page } from "./page.js" */
/** @import { Column } from "./widgets/tables.js" */

import { breakable, h, replace, show } from "./widgets/dom.js";
import { button, choices, confirm, dialog, field, notice } from "./widgets/forms.js";
import { searchable, table } from "./widgets/tables.js";

const DEFAULT = "<default>";
const OF_ADDRESSES = "connection_creation_rate";
/** @type {Record<string, string>} */
const UNITS = {
  producer_byte_rate: "bytes per second",
  consumer_byte_rate: "bytes per second",
  request_percentage: "percent of one core",
  controller_mutation_rate: "partitions created or deleted per second",
  [OF_ADDRESSES]: "new connections per second",
};

/** @param {Entity} entity */
const describe = ({ user, client_id: client, ip }) =>
  Object.entries({ user, "client ID": client, "IP address": ip })
    .flatMap(([kind, name]) => (name === null ? [] : `${kind} ${name === "Default" ? DEFAULT : name.Named}`))
    .join(", ");

/** @returns {EntityName} */
function nameOf(text = "") {
  const name = text.trim();
  if (name === "") return null;
  return name === DEFAULT ? "Default" : { Named: name };
}

/**
 * @param {Page} page
 * @param {QuotaRow} wanted
 */
async function confirmQuota(page, wanted) {
  const stored = await page.ask("set-quota", { ...wanted, preview: true });
  const limit = `${stored?.toLocaleString("en", { maximumFractionDigits: 20 })} ${UNITS[wanted.quota]}`;
  const preview = h(
    "p",
    null,
    `${wanted.quota} of ${describe(wanted.entity)} will be ${limit}, on each node. `,
    "This replaces any value that it has now.",
  );
  return confirm("Set this quota?", preview, "Set", async () => {
    await page.ask("set-quota", wanted);
    notice(`Set ${wanted.quota}.`);
  });
}

/** @param {Page} page */
function addQuota(page) {
  const [user, client, ip] = ["user", "client", "ip"].map((name) =>
    h("input", { name, placeholder: `a name, or ${DEFAULT}` }),
  );
  ip.placeholder = `an address, or ${DEFAULT}`;
  const unit = h("p", { class: "soft" });
  const kinds = choices(
    { name: "quota", change: () => arrange() },
    Object.keys(UNITS).map((name) => [name]),
  );
  const names = [field("User", user), field("Client ID", client), field("IP address", ip)];
  const arrange = () => {
    [user, client, ip].forEach((input, at) => {
      names[at].hidden = input.disabled = (input === ip) !== (kinds.value === OF_ADDRESSES);
    });
    show(
      unit,
      `In ${UNITS[kinds.value]}.`,
      kinds.value.includes("byte") && " It can have a unit, such as 10MiB.",
    );
  };
  arrange();
  const fields = [
    field("Quota", kinds),
    names,
    field("Limit", h("input", { name: "value", required: true })),
    unit,
  ];
  return dialog("Set a quota", fields, "Preview", ({ quota, value, ...given }) => {
    const entity = { user: nameOf(given.user), client_id: nameOf(given.client), ip: nameOf(given.ip) };
    return confirmQuota(page, { entity, quota, value });
  });
}

/**
 * @param {Page} page
 * @param {QuotaRow} row
 */
function changeQuota(page, row) {
  const limit = field(
    `Limit (${UNITS[row.quota]})`,
    h("input", { name: "value", value: row.value, required: true }),
  );
  return dialog(
    `Change ${row.quota}`,
    [h("p", null, `For ${describe(row.entity)}.`), limit],
    "Preview",
    ({ value }) => confirmQuota(page, { ...row, value }),
  );
}

/**
 * @param {Page} page
 * @param {QuotaRow} row
 */
function deleteQuota(page, row) {
  const preview = `${row.quota} of ${describe(row.entity)} will be deleted.`;
  return confirm(
    "Delete this quota?",
    h("p", null, preview, " A less specific quota may then apply."),
    "Delete",
    async () => {
      await page.ask("set-quota", { ...row, value: null });
      notice("Deleted the quota.");
    },
  );
}

/**
 * @param {HTMLElement} main
 * @param {Page} page
 */
export function quotas(main, page) {
  /** @type {Column<QuotaRow>[]} */
  const columns = [
    { title: "Applies to", kind: "head", cell: (row) => describe(row.entity) },
    { title: "Quota", cell: (row) => breakable(row.quota) },
    { title: "Limit", kind: "number", cell: (row) => `${row.value}${row.quota.endsWith("_rate") ? "/s" : " %"}` },
    {
      title: "",
      kind: "actions",
      cell: (row) =>
        page.mayChange && [
          button("Change", () => changeQuota(page, row).then(list.refresh), "plain"),
          button("Delete", () => deleteQuota(page, row).then(list.refresh), "plain"),
        ],
    },
  ];
  const list = searchable(page, "quotas", { sort: "name" }, (now, _, filter) =>
    table("Quotas", columns, now.rows, {
      key: (row) => JSON.stringify([row.entity, row.quota]),
      empty: filter ? "No quota matches the filter." : "There are no quotas.",
    }),
  );
  const add = page.mayChange && button("Set a quota", () => addQuota(page).then(list.refresh));
  const rule =
    "Rates are per second and per node. The most specific quota applies; " +
    `${DEFAULT} covers everyone without their own.`;
  replace(
    main,
    h("h1", null, "Quotas"),
    h("p", { class: "soft" }, rule),
    h("div", { class: "tools" }, list.filter, add),
    list.rows,
  );
}
