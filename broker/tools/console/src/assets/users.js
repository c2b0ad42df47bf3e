// SCRAM users. A password is sent only in a request body, and the displayed commands prompt for it.

import { post } from "./api.js";
import { notice } from "./components.js";
import { openFormDialog } from "./dialog.js";
import { h, render, shellOperand } from "./dom.js";
import { paginatedList } from "./list.js";

const PASSWORD_FIELDS = [
  { name: "password", label: "Password", type: "password", autocomplete: "new-password", required: true },
  { name: "repeated", label: "Repeat the password", type: "password", autocomplete: "new-password", required: true },
];

/**
 * @param {"users" | "users/password"} path
 * @param {string} name
 * @param {FormValues} values
 */
async function postPassword(path, name, { password, repeated }) {
  if (password !== repeated) throw new Error("The passwords do not match.");
  await post(path, { name, password });
}

/** @param {() => void} onChange */
function openCreateDialog(onChange) {
  openFormDialog("Create user", [{ name: "name", label: "Username", required: true }, ...PASSWORD_FIELDS], {
    description:
      "The user can authenticate with SCRAM-SHA-256 and SCRAM-SHA-512. With an authorizer, the user also needs ACLs.",
    submitLabel: "Create user",
    toCommand: ({ name }) => `barnabas user create ${shellOperand(name.trim() || "NAME")}`,
    onSubmit: (values) => postPassword("users", values.name.trim(), values).then(onChange),
    success: ({ name }) => `Created user ${name.trim()}.`,
  });
}

/** @param {Api.User} user */
function openPasswordDialog({ name }) {
  openFormDialog(`Change the password of ${name}`, PASSWORD_FIELDS, {
    description: "Existing connections stay open. Clients that use the old password fail at their next authentication.",
    submitLabel: "Change password",
    danger: true,
    toCommand: () => `barnabas user password ${shellOperand(name)}`,
    onSubmit: (values) => postPassword("users/password", name, values),
    success: `Changed the password of ${name}.`,
  });
}

/** @param {Api.User} user */
const mechanisms = ({ credentials }) => credentials.map(({ mechanism }) => mechanism).join(", ");

/**
 * @param {Api.User} user
 * @param {Api.Session} session
 * @param {() => void} onChange
 */
function openDeleteDialog(user, session, onChange) {
  const { name } = user;
  openFormDialog(`Delete user ${name}`, [], {
    submitLabel: "Delete user",
    danger: true,
    confirmText: name,
    preview: () => [
      h(
        "p",
        {},
        `The credentials for ${mechanisms(user)} are deleted, the user's connections are closed, and its delegation tokens are revoked. By default, its allow ACLs are deleted too. Its deny ACLs and quotas apply to the next user with this name.`,
      ),
      name === session.user && notice("warning", "You are logged in as this user."),
    ],
    toCommand: () => `barnabas user delete ${shellOperand(name)}`,
    onSubmit: () => post("users/delete", { name }).then(onChange),
    success: `Deleted user ${name}.`,
  });
}

/** @param {TabContext} context */
export async function usersTab(context) {
  const { body, may, session, setHeader, onError } = context;
  const reload = () => void list.load().catch(onError);
  /** @param {Api.User} user */
  const actions = (user) =>
    h(
      "span",
      { class: "row-actions" },
      h("a", { href: `#/security/acls?search=${encodeURIComponent(`User:${user.name}`)}` }, "ACLs"),
      may("Alter") && [
        h("button", { class: "link", onclick: () => openPasswordDialog(user) }, "Change password…"),
        h("button", { class: "link critical", onclick: () => openDeleteDialog(user, session, reload) }, "Delete…"),
      ],
    );
  /** @type {Column<Api.User>[]} */
  const columns = [
    { label: "User", wrap: true, value: ({ name }) => name },
    { label: "Mechanisms", optional: true, value: mechanisms },
    { label: "", number: true, cell: actions },
  ];
  const list = paginatedList(context, {
    path: "users",
    columns,
    search: "Search users",
    noun: "user",
    empty: "No SCRAM users yet.",
  });
  setHeader({
    command: "barnabas user list",
    actions: may("Alter") && h("button", { class: "primary", onclick: () => openCreateDialog(reload) }, "Create user…"),
  });
  render(
    body,
    list.element,
    h(
      "p",
      { class: "muted" },
      "This list contains SCRAM users. Users of SASL/PLAIN, OAuth and client certificates are defined outside the cluster's metadata.",
    ),
  );
  await list.load();
}
