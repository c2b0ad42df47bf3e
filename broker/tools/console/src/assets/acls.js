// ACLs, and the permission check that explains their effect.

import { get, post } from "./api.js";
import { badge, emptyState, notice, selectOptions } from "./components.js";
import { openFormDialog } from "./dialog.js";
import { commandButton, h, render, shellQuote } from "./dom.js";
import { formatCount } from "./format.js";
import { paginatedList } from "./list.js";
import { dataTable } from "./table.js";

/**
 * The label, CLI option and operations of each resource type (KIP-11, KIP-98, KIP-373).
 * @type {Record<string, [string, string, string[]]>}
 */
const RESOURCES = {
  topic: [
    "Topic",
    "--topic",
    ["Read", "Write", "Create", "Delete", "Alter", "Describe", "DescribeConfigs", "AlterConfigs"],
  ],
  group: ["Group", "--group", ["Read", "Delete", "Describe", "DescribeConfigs", "AlterConfigs"]],
  transactional_id: ["Transactional ID", "--transactional-id", ["Write", "Describe", "TwoPhaseCommit"]],
  cluster: [
    "Cluster",
    "--cluster",
    ["Describe", "Alter", "Create", "DescribeConfigs", "AlterConfigs", "ClusterAction", "IdempotentWrite"],
  ],
  delegation_token: ["Delegation token", "--delegation-token", ["Describe"]],
  user: ["Token owner", "--token-owner", ["CreateTokens", "DescribeTokens"]],
};
const CHECKED_RESOURCES = ["topic", "group", "transactional_id", "cluster"];

/** @type {Choice[]} */
const ROLES = [
  ["consume", "Consumer"],
  ["produce", "Producer"],
  ["both", "Producer and consumer"],
  ["custom", "One operation"],
];

/** @type {(types: string[]) => Choice[]} */
const resourceOptions = (types) => types.map((type) => [type, RESOURCES[type][0]]);

/** @param {{resource: string, name: string}} resource */
const resourceArguments = ({ resource, name }) =>
  resource === "cluster" ? "--cluster" : `${RESOURCES[resource][1]} ${shellQuote(name || "NAME")}`;

/** @param {...(string | string[] | Falsy)} words */
const commandLine = (...words) => words.flat().filter(Boolean).join(" ");

/** @type {Column<Api.Acl>[]} */
const COLUMNS = [
  {
    label: "Principal",
    wrap: true,
    cell: ({ principal, host }) => [principal, host !== "*" && h("span", { class: "muted" }, ` from ${host}`)],
  },
  {
    label: "Operation",
    cell: ({ allow, operation }) => [allow ? badge("allow", "ok") : badge("deny", "critical"), ` ${operation}`],
  },
  {
    label: "Resource",
    wrap: true,
    cell: ({ resource, name, prefixed }) => [
      h("span", { class: "muted" }, RESOURCES[resource]?.[0] ?? resource),
      resource !== "cluster" && ` ${name} `,
      prefixed && badge("prefix", "info"),
    ],
  },
];

/** @param {Api.Acl[]} rows */
const aclTable = (rows) => dataTable({ columns: COLUMNS, rows }).element;

/**
 * Converts the values of the dialog to the request of POST /api/acls.
 * @param {FormValues} values
 */
function createRequest(values) {
  const isCustom = values.role === "custom";
  const named = ["topic", "group", "transactional_id"]
    .map((resource) => ({ resource, name: values[resource].trim() }))
    .filter(({ name }) => name);
  return {
    user: values.user.trim(),
    resources: isCustom ? [{ resource: values.resource, name: values.name.trim() }] : named,
    operations: isCustom ? [values[`${values.resource}_operation`]] : [],
    produce: ["produce", "both"].includes(values.role),
    consume: ["consume", "both"].includes(values.role),
    prefixed: values.prefixed,
    host: values.host.trim() || null,
    deny: values.deny,
  };
}

/** @param {FormValues} values */
function createCommand(values) {
  const { user, resources, operations, produce, consume, prefixed, host, deny } = createRequest(values);
  return commandLine(
    "barnabas acl create --principal",
    shellQuote(user || "USER"),
    produce && "--produce",
    consume && "--consume",
    operations.map((name) => `--operation ${name}`),
    resources.map(resourceArguments),
    prefixed && "--prefixed",
    host && `--host ${shellQuote(host)}`,
    deny && "--deny",
  );
}

/**
 * @param {boolean | null} isOpenByDefault
 * @param {() => void} onChange
 */
function openCreateDialog(isOpenByDefault, onChange) {
  /** @type {(...roles: string[]) => Field["when"]} */
  const role =
    (...roles) =>
    (values) =>
      roles.includes(values.role);
  /** @type {(entry: [string, [string, string, string[]]]) => Field} */
  const operationField = ([type, [, , operations]]) => ({
    name: `${type}_operation`,
    label: "Operation",
    type: "select",
    half: true,
    options: [...operations, "All"],
    when: (values) => values.resource === type,
  });
  /** @param {FormValues} values */
  const hasName = (values) => values.resource !== "cluster";
  openFormDialog(
    "Create ACLs",
    [
      { name: "user", label: "User", required: true, half: true, placeholder: "alice, User:CN=alice or *" },
      { name: "role", label: "Permissions", type: "select", options: ROLES, half: true },
      {
        name: "topic",
        label: "Topic",
        required: true,
        placeholder: "A name, or * for all",
        when: role("consume", "produce", "both"),
      },
      {
        name: "group",
        label: "Group",
        placeholder: "A name, or * for all",
        hint: "The consumer's group.id. Leave this empty if the consumer has no group.",
        when: role("consume", "both"),
      },
      {
        name: "transactional_id",
        label: "Transactional ID",
        hint: "Only a transactional producer needs this.",
        when: role("produce", "both"),
      },
      {
        name: "resource",
        label: "Resource type",
        type: "select",
        half: true,
        options: resourceOptions(Object.keys(RESOURCES)),
        when: role("custom"),
      },
      ...Object.entries(RESOURCES).map(operationField),
      {
        name: "name",
        label: "Resource name",
        required: true,
        placeholder: "A name, or * for all",
        when: (values) => values.role === "custom" && hasName(values),
      },
      { name: "host", label: "Client host", placeholder: "Any, or an IP address or network" },
      { name: "prefixed", label: "Match all names with this prefix", type: "checkbox", when: hasName },
      { name: "deny", label: "Deny instead of allow", type: "checkbox", when: role("custom") },
    ],
    {
      submitLabel: "Create ACLs",
      wide: true,
      toCommand: createCommand,
      preview: async (values) => [
        aclTable(await post("acls", { ...createRequest(values), dry_run: true })),
        values.deny && notice("warning", "A deny ACL overrides every allow ACL. It does not apply to super users."),
        isOpenByDefault &&
          notice(
            "warning",
            "allow.everyone.if.no.acl.found is true, so the first ACL of a resource denies access to all users without an ACL for it.",
          ),
      ],
      onSubmit: async (values) => {
        const created = await post("acls", createRequest(values));
        onChange();
        return created;
      },
      success: (_, created) => `Created ${formatCount(created.length, "ACL")}.`,
    },
  );
}

/**
 * @param {Api.Acl} acl
 * @param {() => void} onChange
 */
function openDeleteDialog(acl, onChange) {
  openFormDialog("Delete ACL", [], {
    submitLabel: "Delete ACL",
    danger: true,
    wide: true,
    preview: () => [
      h(
        "p",
        {},
        acl.allow
          ? "Clients lose this permission immediately, unless another ACL grants it."
          : "Clients regain this permission immediately if another ACL grants it.",
      ),
      aclTable([acl]),
    ],
    toCommand: () =>
      acl.resource in RESOURCES &&
      commandLine(
        "barnabas acl delete --principal",
        shellQuote(acl.principal),
        "--operation",
        acl.operation,
        resourceArguments(acl),
        acl.prefixed && "--prefixed",
        "--host",
        shellQuote(acl.host),
        !acl.allow && "--deny",
      ),
    onSubmit: () => post("acls/delete", acl).then(onChange),
    success: "Deleted the ACL.",
  });
}

const noAuthorizer = () =>
  emptyState(
    h("p", {}, h("strong", {}, "No authorizer is configured, so every client may perform every operation.")),
    h(
      "p",
      {},
      "To enforce ACLs, set ",
      h("code", {}, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
      " and ",
      h("code", {}, "super.users"),
      " on every node, and restart the nodes.",
    ),
  );

/** @param {Api.AclList} list */
function describeExceptions({ super_users: superUsers, allow_everyone_if_no_acl_found: isOpenByDefault }) {
  if (superUsers === null)
    return "Super users bypass all ACLs. Listing them requires the DescribeConfigs permission on the cluster.";
  const users =
    superUsers.length > 0 ? `Super users bypass all ACLs: ${superUsers.join(", ")}.` : "There are no super users.";
  return `${users} A resource without ACLs is accessible to ${isOpenByDefault ? "every user" : "super users only"}.`;
}

/** @param {TabContext} context */
export async function aclsTab(context) {
  const { body, may, setHeader, onError } = context;
  const reload = () => void list.load().catch(onError);
  const exceptions = h("p", { class: "muted" });
  /** @type {Column<Api.Acl>} */
  const deleteColumn = {
    label: "",
    number: true,
    cell: (acl) => h("button", { class: "link critical", onclick: () => openDeleteDialog(acl, reload) }, "Delete…"),
  };
  /** @param {Api.AclList} response */
  const onResponse = (response) => {
    if (!response.authorizer) return render(body, noAuthorizer());
    exceptions.textContent = describeExceptions(response);
    const create = () => openCreateDialog(response.allow_everyone_if_no_acl_found, reload);
    setHeader({
      command: "barnabas acl list",
      actions: may("Alter") && h("button", { class: "primary", onclick: create }, "Create ACLs…"),
    });
  };
  const list = paginatedList(context, {
    path: "acls",
    columns: may("Alter") ? [...COLUMNS, deleteColumn] : COLUMNS,
    search: "Search ACLs",
    noun: "ACL",
    empty: "No ACLs yet.",
    onResponse,
  });
  list.element.classList.add("acls");
  render(body, list.element, exceptions);
  await list.load();
}

/**
 * Displays the output of `barnabas acl check`. Its indented lines are ACLs or commands.
 * @param {Api.Get["acls/check"]} result
 */
function checkResult({ allowed, explanation }) {
  /** @param {string} text */
  const line = (text) => {
    if (text.startsWith("  barnabas ")) return h("p", {}, commandButton(text.trim()));
    return h("p", { class: text.startsWith("  ") ? "mono" : null }, text.trim());
  };
  return notice(
    allowed ? "ok" : "critical",
    h("strong", {}, allowed ? "Allowed" : "Denied"),
    explanation.trimEnd().split("\n").map(line),
  );
}

/** @param {TabContext} context */
export async function permissionCheckTab({ body, signal, onError }) {
  const inputs = {
    user: h("input", { name: "user", required: true, placeholder: "alice or User:CN=alice" }),
    groups: h("input", { name: "groups", placeholder: "Optional: developers; support" }),
    resource: h(
      "select",
      { name: "resource", oninput: () => updateResource() },
      selectOptions(resourceOptions(CHECKED_RESOURCES)),
    ),
    name: h("input", { name: "name", required: true }),
    operation: h("select", { name: "operation" }),
    host: h("input", { name: "host", placeholder: "Optional" }),
  };
  /** @type {Record<string, string>} */
  const labels = {
    user: "User",
    groups: "Member of",
    resource: "Resource type",
    name: "Resource name",
    operation: "Operation",
    host: "Client IP address",
  };
  const [command, result] = [h("span", {}), h("div", {})];
  const readValues = () =>
    Object.fromEntries(Object.entries(inputs).map(([name, input]) => [name, input.value.trim()]));
  const updateResource = () => {
    inputs.name.disabled = inputs.resource.value === "cluster";
    render(inputs.operation, selectOptions(RESOURCES[inputs.resource.value][2], inputs.operation.value));
  };
  // A result must not stay next to values that it was not computed for.
  const onInput = () => {
    const values = readValues();
    render(result);
    render(
      command,
      commandButton(
        commandLine(
          "barnabas acl check --principal",
          shellQuote(values.user || "USER"),
          ...values.groups.split(";").map((name) => name.trim() && `--member-of ${shellQuote(name.trim())}`),
          "--operation",
          values.operation,
          resourceArguments({ resource: values.resource, name: values.name }),
          values.host && `--host ${shellQuote(values.host)}`,
        ),
      ),
    );
  };
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    get("acls/check", readValues(), signal).then(
      (response) => render(result, checkResult(response)),
      (error) => (error.status === 400 ? render(result, notice("warning", error.message)) : onError(error)),
    );
  };
  updateResource();
  onInput();
  render(
    body,
    h(
      "form",
      { class: "panel permission-check", onsubmit: submit, oninput: onInput },
      h("p", { class: "muted" }, "The check evaluates the ACLs like a broker, and explains the decision."),
      h(
        "div",
        { class: "inputs" },
        Object.entries(inputs).map(([name, input]) => h("label", {}, labels[name], input)),
      ),
      h("div", { class: "toolbar" }, h("button", { class: "primary" }, "Check"), command),
    ),
    result,
  );
}
