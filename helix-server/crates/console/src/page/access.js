// Users and ACLs.

/** @import { Acl, UserRow } from "./answers.js" */
/** @import { Page } from "./page.js" */
/** @import { Column } from "./widgets/tables.js" */

import { h, replace } from "./widgets/dom.js";
import { plural } from "./widgets/format.js";
import { button, choices, confirm, dialog, field, notice } from "./widgets/forms.js";
import { searchable, table } from "./widgets/tables.js";

const CLUSTER = "kafka-cluster";
/** @type {Record<string, string>} */
const KINDS = { Topic: "topic", Group: "group", TransactionalId: "transactional ID", Cluster: "cluster" };
const OPERATIONS =
  "Read Write Create Delete Alter Describe DescribeConfigs AlterConfigs IdempotentWrite ClusterAction All";

/** @param {Acl} acl */
function resource({ kind, pattern, name }) {
  const word = KINDS[kind] ?? kind;
  if (kind === "Cluster") return "the cluster";
  if (pattern === "Prefixed") return `${word}s starting with ${name}`;
  return name === "*" ? `all ${word}s` : `${word} ${name}`;
}

/** @param {Acl} acl */
const rule = (acl) =>
  `${acl.permission} ${acl.operation} on ${resource(acl)}${acl.host === "*" ? "" : ` from ${acl.host}`}`;

/**
 * @param {Page} page
 * @param {string | null} known
 * @param {() => void} refresh
 */
function setPassword(page, known, refresh) {
  const secret = { type: "password", required: true, autocomplete: "new-password" };
  const fields = [
    known === null && field("Name", h("input", { name: "user", required: true, autocomplete: "off" })),
    field("Password", h("input", { name: "password", ...secret })),
    field("Repeat the password", h("input", { name: "again", ...secret })),
    known !== null && h("p", { class: "warning" }, "The old password will stop working."),
  ];
  dialog(known === null ? "Add a user" : `Set the password of ${known}`, fields, "Save", async (values) => {
    if (values.password !== values.again) throw new Error("The passwords don't match.");
    const user = known ?? values.user;
    const save = async () => {
      const isNew = known === null && !isTaken;
      const warnings = await page.ask("set-user", { user, password: values.password });
      notice([isNew ? `Added user ${user}.` : `Changed the password of ${user}.`, ...warnings].join(" "));
      refresh();
    };
    const isTaken =
      known === null && (await page.ask("users", { filter: user })).rows.some((row) => row.user === user);
    if (!isTaken) return save();
    return confirm(
      "Replace the password?",
      h("p", null, `${user} exists. The old password will stop working.`),
      "Replace",
      save,
    );
  });
}

/**
 * @param {Page} page
 * @param {string} user
 * @param {() => void} refresh
 */
function deleteUser(page, user, refresh) {
  const preview = [
    h("p", null, `${user} will no longer be able to log in. The user's ACLs stay.`),
    user === page.welcome?.user && h("p", { class: "warning" }, "This is you."),
  ];
  confirm("Delete this user?", preview, "Delete", async () => {
    notice([`Deleted user ${user}.`, ...(await page.ask("delete-user", { user }))].join(" "));
    refresh();
  });
}

/**
 * @param {Page} page
 * @param {() => void} refresh
 */
function addAcl(page, refresh) {
  const name = h("input", { name: "name", required: true, placeholder: "a name, or * for all" });
  const kinds = choices(
    { name: "kind", change: () => (name.disabled = kinds.value === "Cluster") },
    Object.entries(KINDS),
  );
  const fields = [
    field("User", h("input", { name: "user", required: true, placeholder: "a name, *, or Group:NAME" })),
    field("Permission", choices({ name: "permission" }, [["Allow"], ["Deny"]])),
    field(
      "Operation",
      choices(
        { name: "operation" },
        OPERATIONS.split(" ").map((operation) => [operation]),
      ),
    ),
    field("Resource type", kinds),
    field("Resource name", name),
    h(
      "label",
      { class: "check" },
      h("input", { type: "checkbox", name: "prefixed" }),
      "Match names that start with this",
    ),
    field("Client IP address", h("input", { name: "host", placeholder: "any" })),
  ];
  dialog(
    "Add an ACL",
    fields,
    "Preview",
    async ({ user, permission, operation, kind, name = CLUSTER, prefixed, host }) => {
      const given = user.trim().replace(/^group:/i, "Group:");
      const principal = given.startsWith("Group:") ? given : `User:${given.replace(/^user:/i, "")}`;
      const pattern = prefixed && kind !== "Cluster" ? "Prefixed" : "Literal";
      const acl = {
        kind,
        pattern,
        name: name.trim(),
        principal,
        host: host.trim() || "*",
        operation,
        permission,
      };
      return dialog("Add this ACL?", h("p", null, `${principal}: ${rule(acl)}.`), "Add", async () => {
        await page.ask("create-acl", acl);
        notice("Added the ACL.");
        refresh();
      });
    },
  );
}

/**
 * @param {Page} page
 * @param {Acl} acl
 * @param {() => void} refresh
 */
function deleteAcl(page, acl, refresh) {
  confirm("Delete this ACL?", h("p", null, `${acl.principal}: ${rule(acl)}.`), "Delete", async () => {
    await page.ask("delete-acl", acl);
    notice("Deleted the ACL.");
    refresh();
  });
}

/** @param {Page} page */
function users(page) {
  /** @type {Column<UserRow>[]} */
  const columns = [
    { title: "User", kind: "head", cell: (row) => row.user },
    { title: "Mechanisms", kind: "minor", cell: (row) => row.mechanisms.join(", ") },
    {
      title: "",
      kind: "actions",
      cell: ({ user }) =>
        page.mayChange && [
          button("Set password", () => setPassword(page, user, list.refresh), "plain"),
          button("Delete", () => deleteUser(page, user, list.refresh), "plain"),
        ],
    },
  ];
  const list = searchable(
    page,
    "users",
    { label: "Filter users" },
    ({ rows, in_file: inFile }, _, filter) => [
      table("Users", columns, rows, {
        key: (row) => row.user,
        empty: filter ? "No user matches the filter." : "The cluster stores no users.",
      }),
      inFile > 0 &&
        h("p", { class: "empty" }, `Not listed: ${plural(inFile, "user")} in this node's users file.`),
    ],
  );
  const add = page.mayChange && button("Add a user", () => setPassword(page, null, list.refresh));
  return [h("h2", null, "Users"), h("div", { class: "tools" }, list.filter, add), list.rows];
}

/** @param {Page} page */
function acls(page) {
  /** @type {Column<Acl>[]} */
  const columns = [
    { title: "Principal", kind: "head", cell: (row) => row.principal },
    { title: "Rule", cell: rule },
    {
      title: "",
      kind: "actions",
      cell: (row) => page.mayChange && button("Delete", () => deleteAcl(page, row, list.refresh), "plain"),
    },
  ];
  const list = searchable(page, "acls", { label: "Filter by user or resource" }, (now, _, filter) => [
    !now.is_enforced &&
      h("p", { class: "empty warning" }, "ACLs have no effect, because authorizer.class.name is not set."),
    table("ACLs", columns, now.rows, {
      key: (row) => JSON.stringify(row),
      empty: filter ? "No ACL matches the filter." : "There are no ACLs.",
    }),
  ]);
  const add = page.mayChange && button("Add an ACL", () => addAcl(page, list.refresh));
  return [h("h2", null, "ACLs"), h("div", { class: "tools" }, list.filter, add), list.rows];
}

/**
 * @param {HTMLElement} main
 * @param {Page} page
 */
export function access(main, page) {
  replace(main, h("h1", null, "Access"), users(page), acls(page));
}
