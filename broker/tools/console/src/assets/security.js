// The security view: users, ACLs, quotas and the permission check.

import { aclsTab, permissionCheckTab } from "./acls.js";
import { quotasTab } from "./quotas.js";
import { tabbedView } from "./tabbed.js";
import { usersTab } from "./users.js";

/** @type {Tab[]} */
const TABS = [
  ["users", "Users", usersTab],
  ["acls", "ACLs", aclsTab],
  ["quotas", "Quotas", quotasTab],
  ["check", "Permission check", permissionCheckTab],
];

/**
 * @param {ViewContext} context
 * @param {string} [tab]
 */
export const securityView = (context, tab) => tabbedView(context, "Security", "#/security", TABS, tab);
